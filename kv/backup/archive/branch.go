package archive

import (
	"github.com/vipkv/vipkv/proto"
)

// Branch is the history of a tenant that a cluster has taken over from its peer. A switch keeps the branch, and a promotion
// begins a new one. The zero value stands for a tenant that has never changed sides.
type Branch struct {
	Name   string
	Since  proto.Timestamp // when the cluster became the primary
	Former string          // the branch from which the cluster was promoted
	At     proto.Timestamp // both have the same writes up to this timestamp
}

// IsOn reports whether the part is known to belong to a branch. A tenant's first branch has the name of its cluster.
func (p *Part) IsOn(branch string) bool {
	return p.Switched && p.Branch == branch && branch != "" || !p.Switched && p.Run.Cluster == branch
}

// includes reports whether the tenant in a cluster has all writes of a part, so that a run can continue it.
func (b Branch) includes(p *Part, cluster string) bool {
	if p.To >= b.Since {
		return p.Run.Cluster == cluster
	}
	return p.IsOn(b.Name) || p.IsOn(b.Former) && p.To <= b.At
}

// CrossesPromotion reports whether the tenant was promoted between the chain's full part and a moment. The earlier parts may
// then have a transaction that the promotion has rolled back.
func (c Chain) CrossesPromotion(at proto.Timestamp) bool {
	for i, p := range c[1:] {
		if before := c[i]; before.PrimarySince < p.PrimarySince && p.PrimarySince <= at && !before.IsOn(p.Branch) {
			return true
		}
	}
	return false
}

// authority ranks the chains that cover a moment around a promotion. That of the moment's newest primary gets the highest rank.
func (c Chain) authority(at proto.Timestamp) uint64 {
	if since := c[len(c.UpTo(at))-1].PrimarySince; since <= at {
		return 1 + uint64(since)
	}
	return 0
}
