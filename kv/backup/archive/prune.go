package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// PruneOptions configures Prune.
type PruneOptions struct {
	Now      time.Time
	Keep     time.Duration // each moment of this time before Now stays restorable
	DryRun   bool
	Progress func(bytes int64) // see Verifier
}

// Pruned is the result of Prune. In a dry run, it says what would happen if nothing were locked.
type Pruned struct {
	Runs     []string // those that were deleted
	Repacked []string // those that were replaced by a copy with only the tenants that need them
	Bytes    int64    // that were freed
	// Ended has the tenants that are gone, and whose backups end before the window. They keep their last chain.
	Ended []*Summary
	// Stale has the other tenants whose backups end before the window, as when their job or cluster has stopped.
	Stale []*Summary
	// Locked has an error, which wraps store.ErrRefused, for each run or other object that could not be deleted.
	Locked []error
	// Problems has the damage for which Prune has kept more than it otherwise would.
	Problems []error
	// Archived has an error for each archived object before the window. Prune cannot know who needs it, and leaves it.
	Archived []error
}

// pruning is the state of one call of Prune.
type pruning struct {
	*Catalog
	PruneOptions
	cutoff proto.Timestamp
	floors map[uint64]proto.Timestamp // by domain: it needs no run before this timestamp
	fulls  map[FullID]time.Time       // when each detached part got its newest object
	wanted map[FullID]bool            // see neededWaiting
	marked bool                       // the floors are stored
	result Pruned
}

// Prune deletes what no tenant needs. A tenant needs its newest chain that begins before the window and passes
// verification, and all chains that begin or end later. A tenant without such a chain needs all it has.
//
// Tenants share runs. A run that a tenant with newer backups needs stays whole, because that tenant's chain soon leaves
// the window too. A run that only ended tenants need would stay for ever, so Prune copies their parts and deletes it.
func (a *Archive) Prune(ctx context.Context, o PruneOptions) (Pruned, error) {
	cutoff := proto.MakeTimestamp(max(o.Now.Add(-o.Keep).UnixMilli(), 0), 0)
	c, err := a.indexedCatalog(ctx, 0, func(c *Catalog) []Window { return c.neededToPrune(cutoff) })
	if err != nil {
		return Pruned{}, err
	}
	if len(c.listing.folders)+len(c.pruned.objects) == 0 {
		return Pruned{}, c.CheckNotEmpty()
	}
	p := &pruning{Catalog: c, PruneOptions: o, cutoff: cutoff, floors: map[uint64]proto.Timestamp{}}
	p.result.Archived, p.result.Problems = SplitArchived(c.Damaged)
	p.result.Archived = slices.DeleteFunc(p.result.Archived, func(err error) bool { return archivedRun(err) > cutoff })
	if err := p.findFloors(ctx); err != nil {
		return p.result, err
	}
	p.wanted = c.neededWaiting(p.floors)
	if err := p.listFulls(ctx); err != nil {
		return p.result, err
	}
	if err := p.sweepUsage(ctx); err != nil {
		return p.result, err
	}
	for i := range slices.Backward(c.Runs) { // the newest first, so that a locked run keeps the runs that it continues
		if err := p.pruneRun(ctx, i); err != nil {
			return p.result, err
		}
	}
	explained := func(s *Summary) bool { return s.Broken && p.floors[s.Domain] != 0 } // as after an expiry by the server
	if len(p.result.Runs)+len(p.result.Repacked) > 0 || slices.ContainsFunc(c.Tenants, explained) {
		err = p.mark(ctx)
	}
	if err == nil {
		err = p.sweep(ctx)
	}
	if err == nil {
		err = p.updateIndex(ctx)
	}
	slices.Sort(p.result.Runs)
	slices.Sort(p.result.Repacked)
	return p.result, err
}

func (p *pruning) findFloors(ctx context.Context) error {
	floors, problems := make([]proto.Timestamp, len(p.Tenants)), make([][]error, len(p.Tenants))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	for i, s := range p.Tenants {
		g.Go(func() (err error) {
			floors[i], problems[i], err = p.floorOf(ctx, s)
			return err
		})
	}
	err := g.Wait()
	for i, s := range p.Tenants {
		p.floors[s.Domain], p.result.Problems = floors[i], append(p.result.Problems, problems[i]...)
		switch {
		case s.Forgotten || !p.ended(s):
		case s.Gone:
			p.result.Ended = append(p.result.Ended, s)
		default:
			p.result.Stale = append(p.result.Stale, s)
		}
	}
	return err
}

func (p *pruning) ended(s *Summary) bool { return s.Newest() < p.cutoff }

// floorOf returns the timestamp before which a tenant needs no run, or 0 if it needs all.
func (p *pruning) floorOf(ctx context.Context, s *Summary) (floor proto.Timestamp, problems []error, err error) {
	if s.Forgotten {
		return math.MaxUint64, nil, nil
	}
	v := &Verifier{Archive: p.archive, Progress: p.Progress}
	for i, span := range slices.Backward(s.spans) {
		if span.First > p.cutoff {
			continue
		}
		if longer := slices.IndexFunc(s.spans[:i], func(w Window) bool { return w.Last > span.Last }); longer >= 0 {
			i = longer
		}
		floor = s.spans[i].First
		first, _ := p.indexOf(floor)
		if hasOlder := s.present.TrailingZeroBits() < uint(first); !hasOlder && !s.Broken {
			return 0, problems, nil
		}
		t, err := p.load(ctx, s, span)
		if err != nil {
			return 0, nil, err
		}
		chain := slices.IndexFunc(t.Chains, func(c Chain) bool { return c.Last() == span.Last })
		if chain < 0 {
			continue
		}
		found, err := v.checkParts(ctx, s, t.Chains[chain])
		if err != nil || len(found) == 0 {
			return floor, problems, err
		}
		problems = append(problems, fmt.Errorf("tenant %q: %w", s.Name, found[0]))
	}
	return 0, problems, nil
}

// pruneRun deletes a run, repacks it, or leaves it.
func (p *pruning) pruneRun(ctx context.Context, i int) (err error) {
	r := p.Runs[i]
	if r.indexed { // I7
		return nil
	}
	needs := func(s *Summary) bool { return r.To >= p.floors[s.Domain] }
	wanted := slices.DeleteFunc(slices.Clone(p.awaited[r.To]), func(id FullID) bool { return !p.wanted[id] })
	needed, active := len(wanted) > 0, slices.ContainsFunc(p.awaited[r.To], p.mayCount)
	unneeded := len(p.awaited[r.To]) > len(wanted) && r.To < p.cutoff && i < len(p.Runs)-1 // a job misses its last run
	for _, s := range p.Tenants {
		if s.present.Bit(i) == 1 {
			needed, unneeded, active = needed || needs(s), unneeded || !needs(s), active || needs(s) && !p.ended(s)
		}
	}
	if !unneeded || active {
		return nil
	}
	// A full destination must not prevent the deletions that empty it. Prune stores the marks again at its end.
	if err := p.mark(ctx); err != nil && (needed || !errors.Is(err, store.ErrFull)) {
		return p.note(r, err)
	}
	editions := p.listing.editions(r.To)
	if needed {
		if editions, err = p.repack(ctx, r, editions); err != nil {
			return p.note(r, err)
		}
	}
	for _, f := range editions {
		if err := p.deleteFolder(ctx, f); errors.Is(err, store.ErrRefused) {
			p.pin(i)
			return p.note(r, err)
		} else if err != nil {
			return err
		}
	}
	p.awaited[r.To] = wanted
	if len(wanted) == 0 {
		delete(p.awaited, r.To)
	}
	for _, s := range p.Tenants {
		if !needs(s) { // so that sweep sees which parts are left
			s.present.SetBit(&s.present, i, 0)
		}
	}
	if needed {
		p.result.Repacked = append(p.result.Repacked, r.ID())
	} else {
		p.result.Runs = append(p.result.Runs, r.ID())
	}
	return nil
}

// note records why a run stays, and returns the error if it must end the Prune.
func (p *pruning) note(r *Run, err error) error {
	switch err = fmt.Errorf("the run %s stays: %w", r.ID(), err); {
	case errors.Is(err, store.ErrRefused):
		p.result.Locked = append(p.result.Locked, err)
	case unusable(err) || errors.Is(err, store.ErrFull):
		p.result.Problems = append(p.result.Problems, err)
	default:
		return err
	}
	return nil
}

// pin keeps the runs without which the moment of a locked run could not be restored.
func (p *pruning) pin(run int) {
	to := p.Runs[run].To
	for _, s := range p.Tenants {
		for _, span := range slices.Backward(s.spans) {
			if s.linked.Bit(run) == 1 && !s.Forgotten && span.First <= to && to <= span.Last {
				p.floors[s.Domain] = min(p.floors[s.Domain], span.First)
				break
			}
		}
	}
}

// mark stores the floors, the deleted tenants and the remnants, unless it has done so. That must precede the deletions, or
// the parts that stay for other tenants would look like broken chains after a crash.
func (p *pruning) mark(ctx context.Context) error {
	if p.marked || p.DryRun {
		return nil
	}
	marks := pruneMarks{floors: maps.Clone(p.pruned.floors), deleted: map[uint64]proto.Timestamp{}, remnants: p.neededRemnants(),
		objects: p.pruned.objects}
	maps.DeleteFunc(marks.floors, func(domain uint64, _ proto.Timestamp) bool { return p.byDomain[domain] == nil && len(p.Damaged) == 0 })
	if len(p.Damaged) > 0 { // a damaged manifest may come back from a copy, and its tenants with it
		maps.Copy(marks.deleted, p.pruned.deleted)
		for domain, r := range p.pruned.remnants {
			marks.addRemnant(domain, r)
		}
	}
	for _, s := range p.Tenants {
		if floor := min(p.floors[s.Domain], s.Newest()+1); floor > marks.floors[s.Domain] {
			marks.floors[s.Domain] = floor
		}
		if s.Deleted {
			marks.deleted[s.Domain] = max(p.pruned.deleted[s.Domain], p.Runs[len(p.Runs)-1].To)
		}
	}
	for domain := range marks.remnants {
		if s := p.unlisted[domain]; s != nil && s.Deleted && len(p.Runs) > 0 {
			marks.deleted[domain] = max(p.pruned.deleted[domain], p.Runs[len(p.Runs)-1].To)
		}
	}
	err := p.archive.storePruneMarks(ctx, marks)
	if err == nil {
		err = p.checkNewRuns(ctx)
	}
	p.marked = err == nil
	return err
}

// deleteFolder deletes the objects of an edition, the manifest first.
func (p *pruning) deleteFolder(ctx context.Context, f folder) error {
	if manifest, ok := p.listing.find(f, f.manifest()); ok {
		if err := p.delete(ctx, manifest); err != nil {
			return err
		}
	}
	for _, o := range p.listing.folders[f] {
		if o.Name == f.manifest() {
			continue
		}
		if err := p.delete(ctx, o); err != nil {
			return err
		}
	}
	return nil
}

func (p *pruning) delete(ctx context.Context, o store.Object) error {
	if !p.DryRun {
		if err := p.archive.store.Delete(ctx, o.Name); err != nil {
			return err
		}
	}
	p.result.Bytes += o.Size
	return nil
}
