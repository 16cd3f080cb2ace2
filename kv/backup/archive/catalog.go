package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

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
	Domain    uint64
	Name      string  // in its newest run
	Chains    []Chain // ordered by their first moment
	Orphans   []*Part // incremental parts whose predecessor is missing
	Forgotten bool    // Forget was called for it
}

// Catalog is the content of an archive.
type Catalog struct {
	Tenants []*Tenant   // ordered by name, then by age
	Runs    []*Manifest // the oldest first
	// Damaged has an error for each manifest that cannot be read. Chains end before such a run.
	Damaged []error

	destination string
	listing     *listing
	pruned      map[uint64]proto.Timestamp // by domain: its parts before this timestamp do not count
}

// unusable reports whether err is about the content of the archive, and not about the access to it.
func unusable(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, store.ErrMissing) || errors.Is(err, store.ErrShort)
}

// Catalog reads all manifests.
func (a *Archive) Catalog(ctx context.Context) (*Catalog, error) {
	l, err := a.list(ctx)
	if err != nil {
		return nil, err
	}
	c := &Catalog{destination: a.String(), listing: l, pruned: map[uint64]proto.Timestamp{}}
	manifests, errs := make([]*Manifest, len(l.runs)), make([]error, len(l.runs))
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	for i, run := range l.runs {
		g.Go(func() error {
			if manifests[i], errs[i] = a.manifest(reading, run); unusable(errs[i]) {
				return nil
			}
			return errs[i]
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if l.has(prunedName) {
		body, err := a.get(ctx, prunedName)
		if err == nil {
			err = a.wrap(prunedName, json.Unmarshal(body, &c.pruned))
		}
		if err != nil && !unusable(err) {
			return nil, err
		}
		errs = append(errs, err)
	}
	c.Damaged = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	c.Runs = slices.DeleteFunc(manifests, func(m *Manifest) bool { return m == nil })
	c.link()
	return c, nil
}

// link makes the tenants and their chains from the runs.
func (c *Catalog) link() {
	tenants := map[uint64]*Tenant{}
	for _, m := range c.Runs {
		for _, p := range m.Parts {
			if p.before(c.pruned[p.Domain]) {
				continue
			}
			t := tenants[p.Domain]
			if t == nil {
				t = &Tenant{Domain: p.Domain, Forgotten: c.listing.has(forgottenName(p.Domain))}
				tenants[p.Domain], c.Tenants = t, append(c.Tenants, t)
			}
			t.add(p)
		}
	}
	slices.SortStableFunc(c.Tenants, func(a, b *Tenant) int { return cmp.Compare(a.Name, b.Name) })
	for _, t := range c.Tenants {
		slices.SortStableFunc(t.Chains, func(a, b Chain) int { return cmp.Compare(a.First(), b.First()) })
	}
}

// add appends a part to the chain that it continues. Two jobs may have continued the same part; the chain then forks.
func (t *Tenant) add(p *Part) {
	if t.Name = p.Name; p.From == 0 {
		t.Chains = append(t.Chains, Chain{p})
		return
	}
	for i, chain := range slices.Backward(t.Chains) {
		if chain.Last() == p.From {
			t.Chains[i] = append(chain, p)
			return
		}
	}
	for _, chain := range t.Chains {
		if before := chain.UpTo(p.From); before.Last() == p.From {
			t.Chains = append(t.Chains, append(before, p))
			return
		}
	}
	t.Orphans = append(t.Orphans, p)
}

// Window is an interval in which each moment can be restored.
type Window struct{ First, Last proto.Timestamp }

// Windows returns the moments of the tenant's chains, the oldest first.
func (t *Tenant) Windows() (windows []Window) {
	for _, c := range t.Chains {
		if n := len(windows) - 1; n >= 0 && c.First() <= windows[n].Last {
			windows[n].Last = max(windows[n].Last, c.Last())
		} else {
			windows = append(windows, Window{c.First(), c.Last()})
		}
	}
	return windows
}

func (w Window) String() string { return Clock(w.First) + " to " + Clock(w.Last) }

// NotFoundError means that the archive does not have a tenant, or not at the wanted moment.
type NotFoundError struct{ Text string }

func (e *NotFoundError) Error() string { return e.Text }

// answersTo reports whether name is the tenant's newest name, or the id of its domain.
func (t *Tenant) answersTo(name string) bool {
	return t.Name == name || fmt.Sprintf("%016x", t.Domain) == name
}

// Named returns the tenants that have or had a name, or whose domain has this id in hexadecimal digits.
func (c *Catalog) Named(name string) (found []*Tenant, err error) {
	hadName := func(c Chain) bool { return slices.ContainsFunc(c, func(p *Part) bool { return p.Name == name }) }
	for _, t := range c.Tenants {
		if t.answersTo(name) || slices.ContainsFunc(t.Chains, hadName) {
			found = append(found, t)
		}
	}
	if len(found) > 0 {
		return found, nil
	}
	if len(c.Runs) == 0 {
		return nil, c.notFound("there is no backup in %s", c.destination)
	}
	return nil, c.notFound("%s has no tenant %q; `vipkv backup list` shows its tenants", c.destination, name)
}

func (c *Catalog) notFound(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	if len(c.Damaged) > 0 {
		text += "; " + c.Damaged[0].Error()
	}
	return &NotFoundError{text}
}

// Find returns the chain that can restore a tenant to a moment, or to its newest moment if at is 0. name is the tenant's
// name at that moment, or else its newest name, or the id of its domain. Errors are *NotFoundError.
func (c *Catalog) Find(name string, at proto.Timestamp) (*Tenant, Chain, error) {
	candidates, err := c.Named(name)
	if err != nil {
		return nil, nil, err
	}
	var best Chain
	var owner *Tenant
	var bestRank []uint64
	var reasons []string
	for _, t := range candidates {
		if t.Forgotten {
			reasons = append(reasons, "its keys were deleted by `vipkv backup forget`")
			continue
		}
		for _, chain := range t.Chains {
			if rank := c.rank(t, chain, name, at); slices.Compare(rank, bestRank) > 0 {
				best, owner, bestRank = chain, t, rank
			}
		}
		for _, w := range t.Windows() {
			reason := "the backup covers " + w.String()
			if !t.answersTo(name) {
				reason += fmt.Sprintf(" of the tenant that has lost this name and is now %q", t.Name)
			}
			reasons = append(reasons, reason)
		}
		if len(t.Orphans) > 0 {
			reasons = append(reasons, "the object "+manifestName(runID(t.Orphans[0].From))+" is missing or damaged")
		}
	}
	if best != nil && (at != 0 || len(c.Damaged)+len(owner.Orphans) == 0 || !c.hidesNewer(owner, best)) {
		return owner, best, nil
	}
	moment := "its newest moment"
	if at != 0 {
		moment = Clock(at)
	}
	return nil, nil, c.notFound("tenant %q cannot be restored to %s: %s", name, moment, strings.Join(reasons, "; "))
}

// hidesNewer reports whether a run after the chain's end cannot be used. The chain's end is then not the newest moment.
func (c *Catalog) hidesNewer(t *Tenant, chain Chain) bool {
	later := func(run string) bool { return run > runID(chain.Last()) }
	readable := func(run string) bool {
		return slices.ContainsFunc(c.Runs, func(m *Manifest) bool { return m.ID() == run })
	}
	return slices.ContainsFunc(t.Orphans, func(p *Part) bool { return p.To > chain.Last() }) ||
		slices.ContainsFunc(c.listing.runs, func(run string) bool { return later(run) && !readable(run) })
}

// rank orders the chains for Find; higher is better. It is nil if the chain lacks the moment, or if the name does not
// mean the chain's tenant. A replaced tenant thus never stands in for its successor.
func (c *Catalog) rank(t *Tenant, chain Chain, name string, at proto.Timestamp) []uint64 {
	moment := cmp.Or(at, chain.Last())
	if moment < chain.First() || moment > chain.Last() {
		return nil
	}
	named := uint64(0)
	if c.nameAt(chain, moment) == name {
		named = 1
	}
	if !t.answersTo(name) && (named == 0 || at == 0) {
		return nil
	}
	return []uint64{uint64(moment), named, uint64(chain.First())}
}

// nameAt returns the name that a chain's tenant had at a moment of the chain. A replacement swaps the names of two
// tenants between two runs, and only the successor's parts say when. Without them, the earlier name counts.
func (c *Catalog) nameAt(chain Chain, at proto.Timestamp) string {
	parts := chain.UpTo(at)
	next := parts[len(parts)-1]
	if next.To == at || parts[len(parts)-2].Name == next.Name {
		return next.Name
	}
	previous := parts[len(parts)-2]
	for _, m := range c.Runs {
		for _, p := range m.Parts {
			successor := p == next || p.Domain != next.Domain && p.Name == previous.Name
			if successor && m.Cluster == next.Run.Cluster && previous.To < p.Since && p.Since <= at {
				return next.Name
			}
		}
	}
	return previous.Name
}
