package archive

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// A tenant passes from one cluster to another in two ways. A recovered or copied cluster has it under the same domain, and
// may take its backups over (TakeOver). A restore gives it a new domain (Summary.MovedTo). The catalog derives both from the
// parts, because it needs to know who has continued the backups, and a cluster's descent does not say that.

// TakeOver says that a recovery or a copy of a cluster has continued a tenant's backups.
type TakeOver struct {
	Last  *Run // the tenant's last run by the former cluster
	First *Run // its first run by the other
}

// clusterPair is a cluster, and one that has taken over backups of it.
type clusterPair struct{ from, to string }

// Cluster returns the id of the cluster that has made the tenant's newest backup.
func (s *Summary) Cluster() string { return s.newest.Cluster }

// noteCluster records a take-over if another cluster has made the previous part of the tenant, or of one that it has
// replaced since.
func (c *Catalog) noteCluster(p *Part) {
	for _, r := range p.Successions {
		if last := c.lastRun[r.Predecessor]; r.Successor == p.Domain && last != nil && last.To < r.At && last.Cluster != p.Run.Cluster {
			c.takenOver[clusterPair{last.Cluster, p.Run.Cluster}] = true
		}
	}
	last := c.lastRun[p.Domain]
	if c.lastRun[p.Domain] = p.Run; last == nil || last.Cluster == p.Run.Cluster {
		return
	}
	// A former primary may go on with its backups until it learns of a promotion.
	if p.Switched || c.switched[clusterPair{p.Run.Cluster, last.Cluster}] {
		c.switched[clusterPair{last.Cluster, p.Run.Cluster}] = true
		return
	}
	c.takenOver[clusterPair{last.Cluster, p.Run.Cluster}] = true
	if c.scope.includesAll(Window{last.To, p.To}) {
		c.takeOvers[p.Domain] = TakeOver{last, p.Run}
	}
}

// spansPair reports whether a tenant of the run is served by a paired cluster, or has come from one. A program that ignored
// that would see a take-over, and take the other cluster's remaining tenants for deleted.
func (m *Manifest) spansPair() bool {
	return slices.ContainsFunc(m.Parts, func(p *Part) bool { return p.Switched }) ||
		slices.ContainsFunc(m.Omitted, func(o Omission) bool { return o.Elsewhere })
}

// LastTakeOver returns the newest take-over of a tenant's backups, if the catalog has one.
func (c *Catalog) LastTakeOver(s *Summary) (TakeOver, bool) {
	t, ok := c.takeOvers[s.Domain]
	return t, ok
}

// speaksFor reports whether a run shows which tenants of a cluster exist. That is so if it is by that cluster, or by one
// that has taken its backups over for good.
func (c *Catalog) speaksFor(r *Run, cluster string) bool {
	return r.Cluster == cluster || c.takenOver[clusterPair{cluster, r.Cluster}] && !c.takenOver[clusterPair{r.Cluster, cluster}]
}

// copyOf is what the first part of a restored or cloned tenant says about its origin.
type copyOf struct {
	Sources []uint64        `json:"sources"`   // see Part.Sources
	At      proto.Timestamp `json:"at,string"` // see Part.SourceAt
	Name    string          `json:"name"`      // see Part.SourceName
	Cluster string          `json:"cluster"`   // in which it was made
	Since   proto.Timestamp `json:"since,string"`
}

// IsCopyOf reports whether the tenant was restored or cloned from another, directly or not.
func (s *Summary) IsCopyOf(source *Summary) bool {
	return slices.Contains(s.origin.Sources, source.Domain)
}

// hasHad reports whether the tenant has or had a name. Its replacements show that also when the runs of that time are pruned.
// A name that it only got by being replaced does not count, because it did not take that name's customer.
func (s *Summary) hasHad(name string) bool {
	i := slices.IndexFunc(s.Successions, func(r Succession) bool { return r.Name == name || r.OtherName == name })
	if i < 0 {
		return slices.ContainsFunc(s.names, func(n naming) bool { return n.Name == name })
	}
	first := s.Successions[i]
	return first.Predecessor != s.Domain || first.Name == name ||
		slices.ContainsFunc(s.Successions, func(r Succession) bool { return r.Successor == s.Domain && r.Name == name })
}

// madeBeside reports whether a copy was made in the cluster of its source, which may have been recovered since.
func (c *Catalog) madeBeside(copied, source *Summary) bool {
	return source.Cluster() == copied.origin.Cluster || c.takenOver[clusterPair{copied.origin.Cluster, source.Cluster()}] ||
		slices.ContainsFunc(copied.Successions, func(r Succession) bool { return r.Predecessor == source.Domain || r.Successor == source.Domain })
}

// hasHadNameOf reports whether a copy has or had the name of a source. The source may have got another name after its last
// run in this archive, if it was copied from another archive.
func (s *Summary) hasHadNameOf(source *Summary) bool {
	return s.hasHad(source.Name) || s.origin.Sources[0] == source.Domain && s.origin.At > source.Newest() && s.hasHad(s.origin.Name)
}

// resolveMoves sets MovedTo. A copy that another cluster has under the tenant's name succeeds the tenant, unless the
// tenant's own cluster has gone on with it, as after a drill. A copy that is forgotten and pruned succeeds it only if the
// copy was not discarded.
func (c *Catalog) resolveMoves() {
	for _, successor := range c.Tenants {
		for _, domain := range successor.origin.Sources {
			s := c.byDomain[domain]
			if s == nil || s == successor || c.madeBeside(successor, s) || !successor.hasHadNameOf(s) {
				continue
			}
			later, _ := c.indexOf(successor.origin.Since)
			if s.Deleted || !slices.ContainsFunc(c.Runs[later:], func(r *Run) bool { return r.Cluster == s.Cluster() }) {
				s.restoredAs = append(s.restoredAs, successor)
			}
		}
	}
	for _, s := range c.Tenants {
		s.MovedTo = slices.DeleteFunc(slices.Clone(s.restoredAs), func(o *Summary) bool { return o.originPruned && c.discarded(o) })
		s.Gone = s.Deleted || len(s.MovedTo) > 0
	}
}

// discarded reports whether a copy and all its successors were forgotten although no run shows their deletion. That is how
// an operator gives up a drill's copy. Any other forgotten copy was deleted by its cluster, or has passed its customer on.
func (c *Catalog) discarded(copied *Summary) bool {
	return copied.Forgotten && !slices.ContainsFunc(c.possibleLine(copied), func(o *Summary) bool { return !o.Forgotten || o.Deleted })
}

// MovedAt returns when the tenant's first successor in another cluster was complete, or 0 if it has none.
func (s *Summary) MovedAt() proto.Timestamp {
	if len(s.MovedTo) == 0 {
		return 0
	}
	return s.MovedTo[0].origin.Since
}

// MovedFrom returns the tenants of other clusters that s succeeds, except the forgotten ones.
func (c *Catalog) MovedFrom(s *Summary) (found []*Summary) {
	for _, domain := range s.origin.Sources {
		if source := c.byDomain[domain]; source != nil && !source.Forgotten && slices.Contains(source.MovedTo, s) {
			found = append(found, source)
		}
	}
	return found
}

// Namesakes returns the tenants of other clusters that have the name of s, and are neither gone nor its successors.
func (c *Catalog) Namesakes(s *Summary) []*Summary {
	return slices.DeleteFunc(slices.Clone(c.byName[s.Name]), func(o *Summary) bool {
		return o.Name != s.Name || o.Cluster() == s.Cluster() || o.Gone || o.Forgotten || slices.Contains(s.MovedTo, o)
	})
}

// Rivals returns the namesakes of s at a moment (0: the newest) where one of the two is a copy. The age of their backups does
// not show which has the customer's data: a drill's cluster may outlive the original, and the source of a move its target.
func (c *Catalog) Rivals(s *Summary, at proto.Timestamp) []*Summary {
	return slices.DeleteFunc(c.Namesakes(s), func(o *Summary) bool {
		if len(o.origin.Sources) == 0 {
			return len(s.origin.Sources) == 0
		}
		return at != 0 && at < o.origin.Since && o.IsCopyOf(s)
	})
}

// LastRunOf returns the newest run of a cluster, or a *NotFoundError.
func (c *Catalog) LastRunOf(cluster string) (*Run, error) {
	for _, r := range slices.Backward(c.Runs) {
		if r.Cluster == cluster {
			return r, nil
		}
	}
	return nil, c.notFound("%s has no backup of the cluster %q; `vipkv backup list --json` shows each tenant's cluster", c.archive, cluster)
}
