package archive

import (
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// remnant is what Prune keeps of a forgotten tenant that succeeds another. Only the successor's parts show a move, so
// without it the predecessor would count as serving again, and would lose the link to all later successors.
type remnant struct {
	Cluster     string          `json:"cluster"`       // of its newest run
	Newest      proto.Timestamp `json:"newest,string"` // the timestamp of that run
	Names       []naming        `json:"names"`         // the oldest first; not empty
	Successions []Succession    `json:"successions,omitempty"`
	Origin      copyOf          `json:"origin,omitzero"`
}

// addRemnants completes the summaries of forgotten tenants from their remnants. A tenant without any part gets a summary in
// c.unlisted, which is also in c.Tenants and c.byDomain until hideUnlisted.
func (c *Catalog) addRemnants() {
	c.unlisted = map[uint64]*Summary{}
	for _, domain := range slices.Sorted(maps.Keys(c.pruned.remnants)) {
		r, s := c.pruned.remnants[domain], c.byDomain[domain]
		if s == nil {
			s = &Summary{Domain: domain, Forgotten: true}
			c.unlisted[domain], c.byDomain[domain], c.Tenants = s, s, append(c.Tenants, s)
		} else if !s.Forgotten {
			continue
		}
		if s.newest == nil || s.Newest() <= r.Newest {
			s.newest, s.names = &Run{Cluster: r.Cluster, To: r.Newest}, slices.Clone(r.Names)
		}
		if s.originPruned = len(s.origin.Sources) == 0; s.originPruned {
			s.origin = r.Origin
		}
		s.Successions = append(s.Successions, r.Successions...)
	}
}

// hideUnlisted removes the tenants without any part from the catalog's lists.
func (c *Catalog) hideUnlisted() {
	if len(c.unlisted) == 0 {
		return
	}
	c.Tenants = slices.DeleteFunc(c.Tenants, func(s *Summary) bool { return c.unlisted[s.Domain] != nil })
	maps.DeleteFunc(c.byDomain, func(domain uint64, _ *Summary) bool { return c.unlisted[domain] != nil })
	c.indexNames()
}

// neededRemnants returns, by domain, the remnants of the forgotten tenants that succeed one that is not forgotten. They
// include the copies that count as a drill's, because a later run may still show that such a copy was deleted.
func (c *Catalog) neededRemnants() map[uint64]remnant {
	needed := map[uint64]remnant{}
	for _, s := range c.Tenants {
		if s.Forgotten || len(s.restoredAs)+len(s.Successions) == 0 {
			continue
		}
		for _, o := range c.possibleLine(s) {
			if o.Forgotten {
				needed[o.Domain] = remnant{o.Cluster(), o.Newest(), o.names, o.Successions, o.origin}
			}
		}
	}
	return needed
}
