package archive

import (
	"cmp"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// Absent is a tenant that existed, but that all runs of a catalog have omitted.
type Absent struct {
	Domain    uint64
	Name      string // the id of its domain, if the manifests lack the name
	Run       *Run   // the newest one that has omitted it
	Forgotten bool
}

// AbsentAt returns the absent tenants that existed in the last run up to a moment, or in the newest if at is 0.
func (c *Catalog) AbsentAt(at proto.Timestamp) []Absent {
	found := map[uint64]Absent{}
	for _, r := range c.Runs {
		if at != 0 && r.To > at {
			break
		}
		maps.DeleteFunc(found, func(_ uint64, a Absent) bool { return c.speaksFor(r, a.Run.Cluster) && r.isFor(a.Name) })
		for _, o := range r.Omitted {
			if c.byDomain[o.Domain] == nil && !o.Elsewhere {
				found[o.Domain] = Absent{o.Domain, cmp.Or(o.Name, DomainText(o.Domain)), r, c.forgotten[o.Domain]}
			}
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b Absent) int { return cmp.Compare(a.Name, b.Name) })
}

// LastOmission returns the newest run after the tenant's last backup that has omitted it, or nil.
func (c *Catalog) LastOmission(s *Summary) *Run {
	for _, r := range slices.Backward(c.Runs[c.indexAfter(s.Newest()):]) {
		// The runs of a standby's cluster say nothing about the primary's backups.
		if slices.ContainsFunc(r.Omitted, func(o Omission) bool { return o.Domain == s.Domain && (!o.Elsewhere || r.Cluster == s.Cluster()) }) {
			return r
		}
	}
	return nil
}

// isFor reports whether the run's job includes a name.
func (r *Run) isFor(name string) bool { return len(r.Only) == 0 || slices.Contains(r.Only, name) }

func (r *Run) omits(domain uint64) bool {
	return slices.ContainsFunc(r.Omitted, func(o Omission) bool { return o.Domain == domain })
}
