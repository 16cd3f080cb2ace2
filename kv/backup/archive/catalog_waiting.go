package archive

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto"
)

// A new tenant, and a tenant after a gap, has no chain until its detached full part is finished. That part and the incremental
// parts after it are waiting parts. They restore no moment (I5), but their replacements, redactions and erasures have happened.
// So these count for the restores of earlier moments, even if the full part is never finished.

// waiting is what a catalog keeps about the waiting parts of one tenant.
type waiting struct {
	// Summary describes only these parts, and has no chain. It stands for a tenant that has no other parts.
	*Summary
	runs  []*Run   // that have them, the oldest first
	fulls []FullID // for which they wait
}

// noteWaiting records a waiting part of the next run.
func (c *Catalog) noteWaiting(p *Part) {
	w := c.waiting[p.Domain]
	if w == nil {
		w = &waiting{Summary: &Summary{Domain: p.Domain}}
		c.waiting[p.Domain] = w
	}
	if len(w.origin.Sources) == 0 {
		w.origin = copyOf{p.Sources, p.SourceAt, p.SourceName, p.Run.Cluster, p.Since}
	}
	w.noteName(p)
	if w.newest != p.Run {
		w.newest, w.runs = p.Run, append(w.runs, p.Run)
	}
	w.ids, w.fulls = appendNew(w.ids, p.ID), appendNew(w.fulls, p.FullID())
	for _, ref := range p.keysRefs() {
		w.keys = appendNew(w.keys, keysUse{ref: ref})
	}
}

func appendNew[T comparable](list []T, element T) []T {
	if slices.Contains(list, element) {
		return list
	}
	return append(list, element)
}

// addWaiting gives the summaries the replacements that waiting parts record. A tenant without other parts is in c.Tenants and
// c.byDomain until hideWaiting.
func (c *Catalog) addWaiting() {
	for _, domain := range slices.Sorted(maps.Keys(c.waiting)) {
		w, s := c.waiting[domain], c.byDomain[domain]
		if s == nil {
			w.Forgotten = c.forgotten[domain]
			c.byDomain[domain], c.Tenants = w.Summary, append(c.Tenants, w.Summary)
			continue
		}
		for _, r := range w.Successions {
			if r.Predecessor != 0 { // noteName has guessed the others, without knowing the earlier parts
				s.addSuccession(r)
			}
		}
	}
}

// hideWaiting removes the tenants that have only waiting parts from the catalog's lists. No tenant has moved to one of them
// yet, because its own backups are still the only ones that can be restored.
func (c *Catalog) hideWaiting() {
	if len(c.waiting) == 0 {
		return
	}
	for _, s := range c.Tenants {
		s.MovedTo = slices.DeleteFunc(s.MovedTo, c.onlyWaits)
		s.Gone = s.Deleted || len(s.MovedTo) > 0
	}
	c.Tenants = slices.DeleteFunc(c.Tenants, c.onlyWaits)
	maps.DeleteFunc(c.byDomain, func(_ uint64, s *Summary) bool { return c.onlyWaits(s) })
	c.indexNames()
}

// waitingSummary returns the summary of a tenant's waiting parts, or nil.
func (c *Catalog) waitingSummary(domain uint64) *Summary {
	if w := c.waiting[domain]; w != nil {
		return w.Summary
	}
	return nil
}

// onlyWaits reports whether all parts of a tenant are waiting parts.
func (c *Catalog) onlyWaits(s *Summary) bool { return s == c.waitingSummary(s.Domain) }

// AwaitsFirstFull reports whether the archive has runs of a tenant, but no finished full part.
func (c *Catalog) AwaitsFirstFull(domain uint64) bool {
	return c.waiting[domain] != nil && c.byDomain[domain] == nil && c.unlisted[domain] == nil
}

// movesOf returns s.MovedTo, and the copies that will be in it when their first full part is finished.
func (c *Catalog) movesOf(s *Summary) []*Summary {
	return slices.DeleteFunc(slices.Clone(s.restoredAs), func(o *Summary) bool { return !c.onlyWaits(o) && !slices.Contains(s.MovedTo, o) })
}

// waitingNamed returns the tenants of a name that have only waiting parts, in one cluster or, if that is empty, in all.
func (c *Catalog) waitingNamed(cluster, name string) (found []*Summary) {
	for domain, w := range c.waiting {
		if w.Name == name && c.AwaitsFirstFull(domain) && (cluster == "" || w.Cluster() == cluster) {
			found = append(found, w.Summary)
		}
	}
	slices.SortFunc(found, func(a, b *Summary) int { return cmp.Compare(a.Newest(), b.Newest()) })
	return found
}

// AwaitedFull returns the timestamp of the unfinished full part for which the tenant's newest run waits, if that run is after a
// moment. Otherwise it returns 0.
func (t *Tenant) AwaitedFull(after proto.Timestamp) proto.Timestamp {
	w := t.Catalog.waiting[t.Domain]
	if w == nil || w.Newest() <= after || w.Newest() <= t.Newest() && w.Summary != t.Summary {
		return 0
	}
	return w.fulls[len(w.fulls)-1].To
}

// Waiting reads the tenant's incremental waiting parts, the oldest first. It leaves out those that wait for one full part if
// all of them end at or before a moment.
func (t *Tenant) Waiting(ctx context.Context, after proto.Timestamp) ([]*Part, error) {
	c := t.Catalog
	w := c.waiting[t.Domain]
	if w == nil || w.Newest() <= after {
		return nil, nil
	}
	byRun := make([][]*Part, len(w.runs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	for i, r := range w.runs {
		g.Go(func() (err error) {
			byRun[i], err = c.archive.partsOf(ctx, r, t.Domain, w.ids)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	parts := slices.DeleteFunc(slices.Concat(byRun...), func(p *Part) bool { return p.Detached || c.attach(p) || c.pruned.cover(p) })
	ends := map[proto.Timestamp]proto.Timestamp{} // by full part
	for _, p := range parts {
		ends[p.Awaits] = p.To
	}
	return slices.DeleteFunc(parts, func(p *Part) bool { return ends[p.Awaits] <= after }), nil
}

// WithWaitingKeys returns a summary for Archive.Keys, with which the keys also open the tenant's waiting parts.
func (t *Tenant) WithWaitingKeys() *Summary {
	w := t.Catalog.waiting[t.Domain]
	if w == nil || w.Summary == t.Summary {
		return t.Summary
	}
	return &Summary{Domain: t.Domain, keys: slices.Concat(t.keys, w.keys)}
}

// neededWaiting returns the unfinished full parts whose waiting parts a restore may read: of their own tenant, or of one that
// this tenant succeeds. floors has, by domain, the timestamp before which a tenant needs no run.
func (c *Catalog) neededWaiting(floors map[uint64]proto.Timestamp) map[FullID]bool {
	needed := map[FullID]bool{}
	for _, s := range c.Tenants {
		if len(c.waiting) == 0 || s.Forgotten || len(s.spans) == 0 {
			continue
		}
		first := max(s.spans[0].First, floors[s.Domain], c.pruned.floors[s.Domain])
		for _, o := range append(c.Successors(s, first), s) {
			if w := c.waiting[o.Domain]; w != nil && !o.Forgotten && w.Newest() > first {
				for _, id := range w.fulls {
					needed[id] = id.To >= max(floors[id.Domain], c.pruned.floors[id.Domain])
				}
			}
		}
	}
	return needed
}
