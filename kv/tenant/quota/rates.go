package quota

import (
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

// shareFor returns the share of a node that is not among cs. If the tenant wants more than its rate, the nodes get parts
// in proportion to their demands. Otherwise each gets its demand and an even part of the rest, so that load can begin
// on any node. A node gets no more than the others have left (I1); they give up their excess with their next reports.
func (cs claims) shareFor(d *internalpb.Demand, nodes int) float64 {
	rate := float64(d.Quota.GetUnitsPerSecond())
	wanted, granted := d.Wanted, 0.0
	for _, c := range cs {
		if c.Quota.GetUnitsPerSecond() == d.Quota.GetUnitsPerSecond() { // otherwise one of the two is out of date
			wanted, granted = wanted+c.Wanted, granted+c.granted
		}
	}
	share := rate * d.Wanted / wanted
	if wanted < rate {
		share = d.Wanted + (rate-wanted)/float64(max(nodes, len(cs)+1))
	}
	return max(0, min(share, rate-granted))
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
