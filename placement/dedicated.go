package placement

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file says whom the nodes of a pool serve, and what their tenants need from other nodes.

// poolOf returns the pool to which a member is dedicated, or "".
func (a *activation) poolOf(m *member) string {
	return a.policies.poolOf(m.rec.GetNode().GetLocality())
}

// tenantsIn returns the tenants that require a pool, sorted. exclusive is true if one of their policies, or that of the
// system range, closes the pool to other tenants' calls.
func (p *policies) tenantsIn(pool string) (tenants []uint32, exclusive bool) {
	for _, policy := range p.sorted {
		if policy.Require[schedule.PoolLabel] != pool {
			continue
		}
		exclusive = exclusive || p.records[policy.Tenant].Policy.Exclusive
		if policy.Tenant != proto.SystemTenant {
			tenants = append(tenants, uint32(policy.Tenant))
		}
	}
	return tenants, exclusive
}

// exclusivePool returns the tenants whose calls the nodes of a pool accept, or nil if they accept all.
func (p *policies) exclusivePool(pool string) *internalpb.ExclusivePool {
	found, cached := p.exclusive[pool]
	if cached || pool == "" {
		return found
	}
	if tenants, exclusive := p.tenantsIn(pool); exclusive {
		found = &internalpb.ExclusivePool{Tenants: tenants}
	}
	if p.exclusive == nil {
		p.exclusive = map[string]*internalpb.ExclusivePool{}
	}
	p.exclusive[pool] = found
	return found
}

// systemPools returns the pools that have a replica of the system range now, sorted.
func (a *activation) systemPools() (pools []string) {
	if r := a.ranges.byID[proto.SystemRange]; r != nil {
		for _, rep := range r.Desc.GetReplicas() {
			if m := a.member(proto.StoreID(rep.GetStoreId())); m != nil {
				pools = append(pools, a.poolOf(m))
			}
		}
	}
	slices.Sort(pools)
	return slices.Compact(pools)
}

// dependencies returns TenantPlacement.DependsOn. It is empty unless the tenant requires dedicated nodes.
func (a *activation) dependencies(t proto.TenantID) (texts []string) {
	own := a.policies.poolOf(a.policies.records[t].GetPolicy().GetRequire())
	if own == "" || t == proto.SystemTenant {
		return nil
	}
	system, used := a.systemPools(), []string{own}
	if slices.Contains(system, "") {
		texts = append(texts, "the shared nodes, for timestamps and credentials (see vipkv cluster place --require)")
	} else {
		texts = append(texts, "the shared nodes, only to store its usage, reports and events")
	}
	for _, pool := range system {
		if pool != "" && pool != own {
			texts, used = append(texts, "pool "+pool+", for timestamps and credentials"), append(used, pool)
		}
	}
	for _, pool := range used {
		tenants, exclusive := a.policies.tenantsIn(pool)
		if others := slices.DeleteFunc(tenants, func(id uint32) bool { return id == uint32(t) }); len(others) > 0 {
			who := subjectOf(a.policies.records[proto.TenantID(others[0])])
			if len(others) > 1 {
				who += fmt.Sprintf(" and %d more", len(others)-1)
			}
			texts = append(texts, fmt.Sprintf("the load of %s in pool %s", who, pool))
		}
		if !exclusive {
			texts = append(texts, "other tenants' clients, whose calls pool "+pool+" forwards (see --exclusive)")
		}
	}
	return texts
}

// checkSystemLabels checks the next policy of the system range, which may be nil. With a mistyped label, no lost replica of
// that range would be replaced, and it holds the keys of all tenants. So new labels need their nodes first.
func (d *Driver) checkSystemLabels(a *activation, next *vipkvpb.PlacementPolicy) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	old := a.policies.records[proto.SystemTenant].GetPolicy()
	if len(next.GetRequire()) == 0 || maps.Equal(next.GetRequire(), old.GetRequire()) {
		return nil
	}
	policy := schedule.Policy{Replicas: int(next.GetReplicas()), Require: next.GetRequire()}
	if missing := policy.Shortages(a.plannerInput(nil).Stores); len(missing) > 0 {
		return status.Errorf(codes.FailedPrecondition, "the system range %s; add such nodes first", missing[0])
	}
	return nil
}
