package pair

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/kv/tenant"
)

// This file keeps track of the clones with a former primary's lost writes, which no erasure or shred of the tenant reaches.

// lostNotice begins the problem of a tenant that has such a clone.
const lostNotice = "erasures do not reach its clone"

// lostClones returns the name of such a clone for each domain that has one in this cluster.
func (s *Service) lostClones(ctx context.Context) (map[uint64]string, error) {
	losers, err := s.pairs(ctx, func(p *record) bool {
		return p.Reason == tenant.WasSuperseded && p.Step == removed || p.Role == superseded && p.Kept
	})
	if err != nil || len(losers) == 0 {
		return nil, err
	}
	byID, clones := map[uint32]*record{}, map[uint64]string{}
	for _, p := range losers {
		byID[p.Tenant] = p
	}
	tenants, err := s.cfg.Registry.List(ctx)
	for _, t := range tenants {
		if p := byID[t.Origin.GetTenantId()]; p != nil && t.Keys != nil && t.Origin.ClusterId == p.ClusterId && t.Origin.At >= p.Since {
			clones[p.Domain] = t.Name
		}
	}
	return clones, err
}

// findLost updates r.lost.
func (r *runner) findLost(ctx context.Context) error {
	clones, err := r.lostClones(ctx)
	if err == nil {
		r.lost.Store(&clones)
	}
	return err
}

// lostProblem names a tenant's clone in this cluster, or returns "". It leaves room for the problem of a standby that lags.
func (r *runner) lostProblem(site string, p *record, progress *state) string {
	clones := r.lost.Load()
	if clones == nil || (*clones)[p.Domain] == "" || progress.LagMs > lagMax.Milliseconds() {
		return ""
	}
	return fmt.Sprintf(lostNotice+" %s on %s; repeat them there until you have run `vipkv tenant shred %[1]s`",
		(*clones)[p.Domain], site)
}

// checkNoLost fails if the removal of copies would leave such a clone behind. A shred needs that removal first.
func (s *Service) checkNoLost(ctx context.Context, copies []*record) error {
	clones, err := s.lostClones(ctx)
	for _, p := range copies {
		if name := clones[p.Domain]; name != "" {
			return refuse("the clone %s would keep the data of tenant %q in this cluster, where no erasure or shred reaches it; "+
				"export what you need, run `vipkv tenant shred %[1]s`, and repeat the command", name, p.Name)
		}
	}
	return err
}
