package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// abandonedAfter is how long a run without a manifest must have stored nothing before Prune deletes it.
const abandonedAfter = 24 * time.Hour

// PruneOptions configures Prune.
type PruneOptions struct {
	Now      time.Time
	Keep     time.Duration // each moment of this time before Now stays restorable
	DryRun   bool
	Progress func(bytes int64) // see Verifier
}

// Pruned is the result of Prune.
type Pruned struct {
	Runs  []string // those that were deleted, or would be
	Bytes int64
	// Problems has the damage for which Prune has kept more than it otherwise would.
	Problems []error
}

// Prune deletes the runs that no tenant needs. A tenant needs its newest chain that begins before the window and passes
// verification, and all chains that begin or end later. A tenant without such a chain needs all it has.
func (a *Archive) Prune(ctx context.Context, o PruneOptions) (result Pruned, err error) {
	c, err := a.Catalog(ctx)
	if err != nil {
		return result, err
	}
	result.Problems = c.Damaged
	cutoff := proto.MakeTimestamp(max(o.Now.Add(-o.Keep).UnixMilli(), 0), 0)
	v, floors := &Verifier{Archive: a, Progress: o.Progress}, maps.Clone(c.pruned)
	for _, t := range c.Tenants {
		floor, problems, err := neededFrom(ctx, v, t, cutoff)
		if err != nil {
			return result, err
		}
		if result.Problems = append(result.Problems, problems...); floor != 0 {
			floors[t.Domain] = max(floor, floors[t.Domain])
		}
	}
	needed := func(p *Part) bool { return !p.before(floors[p.Domain]) && !c.listing.has(forgottenName(p.Domain)) }
	for _, m := range c.Runs {
		if !slices.ContainsFunc(m.Parts, needed) {
			result.Runs = append(result.Runs, m.ID())
		}
	}
	for run, objects := range c.listing.byRun {
		recent := func(object store.Object) bool { return o.Now.Sub(object.Modified) < abandonedAfter }
		if !c.listing.has(manifestName(run)) && !slices.ContainsFunc(objects, recent) {
			result.Runs = append(result.Runs, run)
		}
	}
	slices.Sort(result.Runs)
	for _, run := range result.Runs {
		for _, object := range c.listing.byRun[run] {
			result.Bytes += object.Size
		}
	}
	if o.DryRun || len(result.Runs) == 0 {
		return result, nil
	}
	return result, a.deleteRuns(ctx, c.listing, result.Runs, floors)
}

// neededFrom returns the timestamp before which a tenant needs no part, or 0 if it needs all.
func neededFrom(ctx context.Context, v *Verifier, t *Tenant, cutoff proto.Timestamp) (floor proto.Timestamp, problems []error, err error) {
	for i := len(t.Chains) - 1; i > 0 && !t.Forgotten; i-- {
		if t.Chains[i].First() > cutoff {
			continue
		}
		found, err := v.check(ctx, t.Domain, t.Chains[i])
		if err != nil {
			return 0, nil, err
		}
		if len(found) > 0 {
			problems = append(problems, fmt.Errorf("tenant %q: %w", t.Name, found[0]))
			continue
		}
		if longer := slices.IndexFunc(t.Chains[:i], func(c Chain) bool { return c.Last() > t.Chains[i].Last() }); longer >= 0 {
			i = longer
		}
		return t.Chains[i].First(), problems, nil
	}
	return 0, problems, nil
}

// deleteRuns first stores the floors. Runs that stay for other tenants then do not look like broken chains.
func (a *Archive) deleteRuns(ctx context.Context, l *listing, runs []string, floors map[uint64]proto.Timestamp) error {
	body, err := json.Marshal(floors)
	if err != nil {
		return err
	}
	// A full destination must not prevent the deletions that empty it.
	stored := a.store.Put(ctx, prunedName, withHeader(body))
	if stored != nil && !errors.Is(stored, store.ErrFull) {
		return stored
	}
	for _, run := range slices.Backward(runs) {
		if err := a.store.Delete(ctx, manifestName(run)); err != nil {
			return err
		}
		for _, object := range l.byRun[run] {
			if err := a.store.Delete(ctx, object.Name); err != nil {
				return err
			}
		}
	}
	if stored != nil {
		return a.store.Put(ctx, prunedName, withHeader(body))
	}
	return nil
}

// Forget deletes a tenant's wrapped keys with all their versions, so that its frames cannot be opened any more. It leaves
// a mark, so that no run stores the keys again, and Prune drops the tenant's parts.
func (a *Archive) Forget(ctx context.Context, domain uint64) error {
	if err := a.store.Put(ctx, forgottenName(domain), withHeader(nil)); err != nil {
		return err
	}
	if err := a.store.Delete(ctx, keysName(domain)); err != nil {
		return fmt.Errorf("the keys are still stored, perhaps under an object lock; repeat the command later: %w", err)
	}
	return nil
}
