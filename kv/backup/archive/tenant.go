package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// Chain is a full part, followed by the incremental parts that continue it without a gap.
type Chain []*Part

// First returns the earliest moment that the chain can restore.
func (c Chain) First() proto.Timestamp { return c[0].To }

// Last returns the latest moment that the chain can restore.
func (c Chain) Last() proto.Timestamp { return c[len(c)-1].To }

// UpTo returns the parts that a restore to a moment needs.
func (c Chain) UpTo(at proto.Timestamp) Chain {
	if i := slices.IndexFunc(c, func(p *Part) bool { return p.To >= at }); i >= 0 {
		return c[: i+1 : i+1]
	}
	return c
}

// Tenant is all that an archive has of one tenant.
type Tenant struct {
	*Summary
	Catalog *Catalog // from which it was loaded
	Chains  []Chain  // ordered by their first moment
	Orphans []*Part  // incremental parts whose predecessor is missing, unless Prune has deleted it
}

// Load reads the parts of a tenant from the manifests.
func (c *Catalog) Load(ctx context.Context, s *Summary) (*Tenant, error) {
	return c.load(ctx, s, Window{c.loadFrom(s), forever})
}

// load is Load for the runs within an interval.
func (c *Catalog) load(ctx context.Context, s *Summary, within Window) (*Tenant, error) {
	first, _ := c.indexOf(within.First)
	byRun := make([][]*Part, len(c.Runs)-first)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	for i, r := range c.Runs[first:] {
		if r.To <= within.Last && s.present.Bit(first+i) == 1 {
			g.Go(func() (err error) {
				byRun[i], err = c.archive.partsOf(ctx, r, s.Domain, s.ids)
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	t := &Tenant{Summary: s, Catalog: c}
	for _, p := range slices.Concat(byRun...) {
		if c.attach(p) && !t.add(p) && !c.pruned.cover(p) && !c.scope.lacks(p) && !p.before(within.First) {
			t.Orphans = append(t.Orphans, p)
		}
	}
	slices.SortStableFunc(t.Chains, func(a, b Chain) int { return cmp.Compare(a.First(), b.First()) })
	return t, nil
}

// add appends a part to the chain that it continues, and returns false if there is none. Two jobs may have continued the
// same part; the chain then forks.
func (t *Tenant) add(p *Part) bool {
	if p.From == 0 {
		t.Chains = append(t.Chains, Chain{p})
		return true
	}
	for i, chain := range slices.Backward(t.Chains) {
		if chain.Last() == p.From {
			t.Chains[i] = append(chain, p)
			return true
		}
	}
	for _, chain := range t.Chains {
		if before := chain.UpTo(p.From); before.Last() == p.From {
			t.Chains = append(t.Chains, append(before, p))
			return true
		}
	}
	return false
}

// IncompleteError means that a run lacks a data object, as in a bucket whose replication lags.
type IncompleteError struct {
	Err    error           // names the object
	Usable proto.Timestamp // the tenant's newest earlier moment whose objects exist; 0: none
}

func (e *IncompleteError) Error() string {
	if e.Usable == 0 {
		return e.Err.Error()
	}
	return fmt.Sprintf("%v; the last complete backup before it is of %s", e.Err, Clock(e.Usable))
}

func (e *IncompleteError) Unwrap() error { return e.Err }

// CheckObjects returns an *IncompleteError if a data object that the parts need is missing.
func (t *Tenant) CheckObjects(ctx context.Context, needed Chain) error {
	_, err := t.Catalog.wholeUpTo(ctx, needed)
	if !unusable(err) {
		return err
	}
	e := &IncompleteError{Err: err}
	if t.Catalog.loadFrom(t.Summary) != 0 { // the last complete backup may be in an earlier chain
		if t, err = t.Catalog.load(ctx, t.Summary, Window{0, needed.Last()}); err != nil {
			return errors.Join(e, err)
		}
	}
	for _, chain := range t.Chains {
		if last, _ := t.Catalog.wholeUpTo(ctx, chain.UpTo(needed.Last())); last < needed.Last() {
			e.Usable = max(e.Usable, last)
		}
	}
	return e
}

// wholeUpTo returns an error for the first missing object of a chain, and the last moment before it, or 0.
func (c *Catalog) wholeUpTo(ctx context.Context, chain Chain) (last proto.Timestamp, err error) {
	if chain[0].Detached {
		if err := c.archive.checkPieces(ctx, chain[0].done); err != nil {
			return 0, err
		}
	}
	for _, p := range chain {
		for _, ref := range p.Frames {
			name := p.Run.folder().object(ref.Object)
			if _, ok := c.listing.find(p.Run.folder(), name); !ok {
				return last, c.archive.wrap(name, store.ErrMissing)
			}
		}
		last = p.To
	}
	return last, nil
}

// PrunedAfter reports whether Prune has deleted changes of the tenant after a moment. That can happen if an older chain
// has stayed for other tenants, or if Prune was interrupted.
func (t *Tenant) PrunedAfter(at proto.Timestamp) bool {
	floor := t.Catalog.pruned.floors[t.Domain]
	return at < floor && !slices.ContainsFunc(t.Windows(), func(w Window) bool { return w.First <= at && floor <= w.Last })
}

// Parts returns the parts of the tenant's chains, each once.
func (t *Tenant) Parts() (parts []*Part) {
	seen := map[*Part]bool{}
	for _, p := range slices.Concat(t.Chains...) {
		if !seen[p] {
			seen[p], parts = true, append(parts, p)
		}
	}
	return parts
}
