package backup

import (
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// omitElsewhere records the tenants that a paired cluster serves as omitted, and returns the others.
func (r *run) omitElsewhere(tenants []*vipkvpb.BackupTenant) (here []*vipkvpb.BackupTenant) {
	for _, t := range tenants {
		if t.Elsewhere {
			r.omitted = append(r.omitted, archive.Omission{Domain: t.Domain, Name: t.Name, Elsewhere: true})
		} else {
			here = append(here, t)
		}
	}
	return here
}

// branchesOf returns, by domain, the branches of the tenants that this cluster has taken over from its peer.
func branchesOf(tenants []*vipkvpb.BackupTenant) map[uint64]archive.Branch {
	branches := map[uint64]archive.Branch{}
	for _, t := range tenants {
		if t.PrimarySince != 0 {
			branches[t.Domain] = archive.Branch{Name: t.Branch, Since: proto.Timestamp(t.PrimarySince),
				Former: t.FormerBranch, At: proto.Timestamp(t.BranchedAt)}
		}
	}
	return branches
}

// ofFormerPrimary reports whether a part is from a primary that this cluster has succeeded. One that is cut off goes on with
// its backups after a promotion. p may be nil.
func ofFormerPrimary(p *archive.Part, t *vipkvpb.BackupTenant) bool {
	return p != nil && (uint64(p.To) < t.PrimarySince || p.Run.Cluster == t.PeerClusterId && uint64(p.PrimarySince) < t.PrimarySince)
}

// tipForKeys returns the tip with whose keys the tenant's must agree. A promotion may have lost a former primary's newest keys.
func (c *tenantCopy) tipForKeys() archive.Tip {
	tip := c.tip
	if c.crossesPromotion() {
		return archive.Tip{}
	} else if ofFormerPrimary(tip.Newest, c.tenant) {
		tip.Newest = tip.Part
	}
	return tip
}

// crossesPromotion reports whether the tenant was promoted since the end of its chain. The chain may then have a transaction
// that the promotion has rolled back, so later runs must not build on it.
func (c *tenantCopy) crossesPromotion() bool {
	return ofFormerPrimary(c.tip.Part, c.tenant) && !c.tip.Part.IsOn(c.tenant.Branch)
}
