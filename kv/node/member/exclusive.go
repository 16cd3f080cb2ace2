package member

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// adoptPool sets the tenants whose calls this node accepts. pool is nil if it accepts all.
//
// Clients follow the routes to their leaders. So a tenant that is leaving the pool is served until its replicas have moved.
func (r *reporter) adoptPool(pool *internalpb.ExclusivePool) {
	if pool == nil {
		r.served.Store(nil)
		return
	}
	served := slices.Clone(pool.Tenants)
	r.store.Statuses(func(st *replica.Status) bool {
		t := uint32(keys.TenantOf(st.Descriptor.GetStart()))
		if i, found := slices.BinarySearch(served, t); !found {
			served = slices.Insert(served, i, t)
		}
		return true
	})
	r.served.Store(&served)
}

// Serves reports whether this node accepts the calls of a tenant's clients. Only the nodes of an exclusive pool refuse some.
func (m *Member) Serves(t proto.TenantID) bool {
	served := m.reporter.served.Load()
	if served == nil {
		return true
	}
	_, found := slices.BinarySearch(*served, uint32(t))
	return found
}
