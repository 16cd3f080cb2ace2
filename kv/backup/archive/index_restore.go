package archive

import (
	"cmp"
	"context"
	"math/big"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// CatalogFor returns a catalog for a restore of one tenant, with the arguments of Catalog.FindIn. It reads the manifests of
// the chain and of all later runs (I7). Its Load leaves out the chains that end before the moment.
// It may lack the runs before that chain altogether.
func (a *Archive) CatalogFor(ctx context.Context, cluster, name string, at proto.Timestamp) (*Catalog, error) {
	if c, err := a.recentCatalog(ctx, cluster, name, at); c != nil || err != nil {
		return c, err
	}
	return a.indexedCatalog(ctx, 0, func(c *Catalog) []Window { return c.focus(cluster, name, at) })
}

// focus sets c.moment, and returns the runs whose manifests a restore needs.
func (c *Catalog) focus(cluster, name string, at proto.Timestamp) (needed []Window) {
	if len(c.Runs) == 0 {
		return nil
	}
	named, _ := c.Named(name) // FindIn reports the error
	named = slices.DeleteFunc(named, func(s *Summary) bool { return s.Forgotten || cluster != "" && s.Cluster() != cluster })
	c.moment = cmp.Or(at, newestMoment(named, name), forever)
	from := c.Runs[len(c.Runs)-1].To
	var line []*Summary // the tenants that FindIn may choose, and their successors
	for _, s := range named {
		if slices.ContainsFunc(s.spans, func(w Window) bool { return w.First <= c.moment && c.moment <= w.Last }) {
			from, line = min(from, c.loadFrom(s)), slices.Concat(line, []*Summary{s}, c.Successors(s, c.moment))
		}
	}
	// Whether a copy in another cluster succeeds its source depends on the whole past of both clusters.
	if slices.ContainsFunc(line, c.copiedElsewhere) {
		return []Window{{0, forever}}
	}
	for _, s := range slices.Concat(named, line) {
		if c.hasOrphanFrom(s, from) { // only the manifests can prove that its predecessor is missing
			return []Window{{0, forever}}
		}
		needed = append(needed, Window{max(c.loadFrom(s), s.names[0].From), s.Newest()})
	}
	for run, until := range c.foresight {
		if until >= from {
			needed = append(needed, Window{run, run})
		}
	}
	return append(needed, Window{from, forever})
}

// newestMoment returns the end of the newest chain of the tenants that answer to a name, or 0.
func newestMoment(tenants []*Summary, name string) (last proto.Timestamp) {
	for _, s := range tenants {
		if windows := s.Windows(); len(windows) > 0 && s.answersTo(name) {
			last = max(last, windows[len(windows)-1].Last)
		}
	}
	return last
}

// loadFrom returns the start of the oldest chain that Load returns: that of c.moment, or the last one if they all end earlier.
func (c *Catalog) loadFrom(s *Summary) proto.Timestamp {
	windows := s.Windows()
	if c.moment == 0 || len(windows) == 0 {
		return 0
	}
	moment := min(c.moment, windows[len(windows)-1].Last)
	from, begins := moment, slices.ContainsFunc(s.spans, func(w Window) bool { return w.First == moment })
	for _, w := range s.spans {
		if w.Last > moment || w.Last == moment && !begins {
			from = min(from, w.First)
		}
	}
	return from
}

// hasOrphanFrom reports whether a run at or after a timestamp has parts of the tenant, but none that is in a chain.
func (c *Catalog) hasOrphanFrom(s *Summary, from proto.Timestamp) bool {
	first, _ := c.indexOf(max(from, c.pruned.floors[s.Domain]))
	return new(big.Int).AndNot(&s.present, &s.linked).BitLen() > first
}

func (c *Catalog) copiedElsewhere(s *Summary) bool {
	return slices.ContainsFunc(c.copiedBy[s.Domain], func(cluster string) bool { return cluster != s.Cluster() })
}

// noteReach records what a part says about other tenants and later times.
func (c *Catalog) noteReach(p *Part) {
	for _, source := range p.Sources {
		if !slices.Contains(c.copiedBy[source], p.Run.Cluster) {
			c.copiedBy[source] = append(c.copiedBy[source], p.Run.Cluster)
		}
	}
	until := p.Since
	for _, r := range p.Successions {
		until = max(until, r.At)
	}
	if until > p.To {
		c.foresight[p.To] = max(c.foresight[p.To], until)
	}
}
