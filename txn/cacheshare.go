package txn

import "github.com/vipkv/vipkv/proto"

// evictionCandidates is how many entries a full cache compares, to evict one of the tenant that has the most.
const evictionCandidates = 8

// cacheShares counts the bytes that each tenant has in a cache. Its owner's mutex guards it. The zero value is ready.
type cacheShares struct {
	weight   func(proto.TenantID) float64 // nil: 1 for all
	byTenant map[proto.TenantID]int
}

// add counts n more bytes for a tenant; n may be negative.
func (s *cacheShares) add(t proto.TenantID, n int) {
	if s.byTenant == nil {
		s.byTenant = map[proto.TenantID]int{}
	}
	if s.byTenant[t] += n; s.byTenant[t] == 0 {
		delete(s.byTenant, t)
	}
}

// of returns a tenant's bytes, divided by its weight.
func (s *cacheShares) of(t proto.TenantID) float64 {
	if s.weight == nil {
		return float64(s.byTenant[t])
	}
	return float64(s.byTenant[t]) / s.weight(t)
}
