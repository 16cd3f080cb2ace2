package quota

import (
	"cmp"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// shareLifetime is how long the Driver reserves a share for a node that no longer reports.
	shareLifetime = 3 * time.Second
	// learningTime is how long a new Driver only confirms the shares that nodes hold (I1).
	learningTime = 3 * roundInterval
)

func tenantOf(d *internalpb.Demand) proto.TenantID { return proto.TenantID(d.Tenant) }

// claim is the latest report of one node about one tenant.
type claim struct {
	node uint64
	*internalpb.Demand
	granted float64 // units per second
	at      time.Time
}

// claims holds the claims of all nodes about one tenant, the newest last.
type claims []claim

// without removes the claim of a node, and those that have expired.
func (cs claims) without(node uint64, now time.Time) claims {
	return slices.DeleteFunc(cs, func(c claim) bool { return c.node == node || now.Sub(c.at) > shareLifetime })
}

// shareFor returns the share of a rate for a node that is not among cs. If the tenant wants less than its rate, each node gets its
// demand and an even part of the rest, so that load can begin on any node. Otherwise fairShare decides. A node gets no
// more than the others have left (I1); they give up their excess with their next reports.
func (cs claims) shareFor(d *internalpb.Demand, rate float64, nodes int) float64 {
	wanted, granted, all := d.Wanted, 0.0, []*internalpb.Demand{d}
	for _, c := range cs {
		if c.Quota.GetUnitsPerSecond() == d.Quota.GetUnitsPerSecond() { // otherwise one of the two is out of date
			wanted, granted, all = wanted+c.Wanted, granted+c.granted, append(all, c.Demand)
		}
	}
	share := d.Wanted + (rate-wanted)/float64(max(nodes, len(cs)+1))
	if wanted >= rate {
		share = fairShare(d, all, rate)
	}
	return max(0, min(share, rate-granted))
}

// fairShare returns the part of a rate for d, which is one of all, by weighted max-min fairness: a node with a small
// demand gets it, and the others divide the rest by their crowds. So a heavy user on one node does not throttle the light
// users of another (I5).
func fairShare(d *internalpb.Demand, all []*internalpb.Demand, rate float64) (share float64) {
	weight := func(d *internalpb.Demand) float64 { return max(d.Crowd, 1) }
	slices.SortFunc(all, func(a, b *internalpb.Demand) int { return cmp.Compare(a.Wanted/weight(a), b.Wanted/weight(b)) })
	var weights float64
	for _, each := range all {
		weights += weight(each)
	}
	for _, each := range all[:slices.Index(all, d)+1] {
		share = min(each.Wanted, rate*weight(each)/weights)
		rate, weights = rate-share, weights-weight(each)
	}
	return share
}

// use adds up the claims.
func (cs claims) use(t proto.TenantID) *vipkvpb.TenantUse {
	u := &vipkvpb.TenantUse{TenantId: uint32(t)}
	for _, c := range cs {
		if c.Name != "" {
			u.Tenant, u.Quota = c.Name, c.Quota
		}
		u.UnitsPerSecond += c.Units
		u.RequestsPerSecond += c.Requests
		u.RefusalsPerSecond += c.Refusals
	}
	return u
}
