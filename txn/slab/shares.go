package slab

import "github.com/vipkv/vipkv/proto"

// Shares counts the bytes that each tenant has in a cache. Its owner's mutex guards it. The zero value is ready.
type Shares struct {
	Weight   func(proto.TenantID) float64 // nil: 1 for all
	byTenant map[proto.TenantID]int
}

// Add counts n more bytes for a tenant; n may be negative.
func (s *Shares) Add(t proto.TenantID, n int) {
	if s.byTenant == nil {
		s.byTenant = map[proto.TenantID]int{}
	}
	if s.byTenant[t] += n; s.byTenant[t] == 0 {
		delete(s.byTenant, t)
	}
}

// Of returns a tenant's bytes, divided by its weight.
func (s *Shares) Of(t proto.TenantID) float64 {
	if s.Weight == nil {
		return float64(s.byTenant[t])
	}
	return float64(s.byTenant[t]) / s.Weight(t)
}
