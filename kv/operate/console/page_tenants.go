package console

import (
	"cmp"
	"context"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// tenantChartsPart shows the tenant that the address names, or else all tenants together.
func (s *source) tenantChartsPart(ctx context.Context, q query) []widget {
	f, whose := newFigures(s.figures(ctx, q.window, q.tenant())), " of all tenants"
	if q.tenant() != 0 {
		whose = " of " + s.names(ctx).of(q.tenant())
	}
	return []widget{
		f.chart("Calls"+whose, "per second", "1/s", 6, append([]line{{Name: "calls", Values: f.series("calls", 0)}}, f.failures()...)...),
		f.percentiles("Latency"+whose, "all", 6),
	}
}

func (s *source) tenantsPart(ctx context.Context, _ query) []widget {
	var list tenantList
	var top []*vipkvpb.TenantUse
	var measured *vipkvpb.ListTenantFiguresResponse
	var errs [3]error
	wait.All(wait.Real{},
		func() { list, errs[0] = s.tenants(ctx) },
		func() { top, errs[1] = s.topTenants(ctx) },
		func() { measured, errs[2] = s.tenantFigures(ctx) })
	// The list of many tenants is old, so the busiest get their present figures.
	all := slices.Clone(list.all)
	for _, u := range top {
		byID := func(t *vipkvpb.TenantUse, id uint32) int { return cmp.Compare(t.TenantId, id) }
		if i, found := slices.BinarySearchFunc(all, u.TenantId, byID); found {
			all[i] = u
		}
	}
	slices.SortStableFunc(all, func(a, b *vipkvpb.TenantUse) int { return cmp.Compare(b.UnitsPerSecond, a.UnitsPerSecond) })
	figuresOf := map[uint32]*vipkvpb.TenantFigures{}
	for _, f := range measured.GetTenants() {
		figuresOf[f.TenantId] = f
	}
	t := newTable("Tenant", "State", ">Units/s", ">Stored", ">Calls/s", ">Refused/s", ">Errors/s", ">p50", ">p99", ">Weight")
	for _, u := range all {
		var stored, failing, p50, p99 cell
		if u.StoredBytes != nil {
			stored = gauge(float64(*u.StoredBytes), float64(u.Quota.GetStorageBytes()), size)
		}
		if f := figuresOf[u.TenantId]; f.GetLatency().GetCount() > 0 {
			failing, p50, p99 = number(f.ErrorsPerSecond, amount), number(f.Latency.P50Ms, millis), number(f.Latency.P99Ms, millis)
		}
		state := badge("active", good)
		switch {
		case list.states[u.TenantId] != "":
			state = badge(list.states[u.TenantId], bad)
		case stored.Share == 1:
			state = badge("full", bad)
		case u.RefusalsPerSecond >= 0.05:
			state = badge("throttled", warn)
		case u.RequestsPerSecond == 0:
			state = badge("idle", "")
		}
		t.add(tenantCell(u.TenantId, u.Tenant), state, gauge(u.UnitsPerSecond, float64(u.Quota.GetUnitsPerSecond()), amount),
			stored, number(u.RequestsPerSecond, amount), number(u.RefusalsPerSecond, amount), failing, p50, p99,
			number(float64(max(u.Quota.GetWeight(), 1)), whole))
	}
	return []widget{{Title: "All tenants", Note: "A bar shows the use of a quota. Latencies are of the last minute.",
		Error: failure(cmp.Or(errs[:]...), measured.GetSilent()...), Table: t,
		Empty: "There is no tenant. Make one with vipkv tenant create NAME."}}
}
