package route

import (
	"testing"

	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestTenantsOfOneRangeShareALookup(t *testing.T) {
	border := string(append(keys.TenantPrefix(3), "km"...))
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{
		routetest.Range(2, "", border, 1, 1), routetest.Range(3, border, "", 1, 1)}}
	cfg, now := DefaultConfig(), int64(1)
	cfg.Ranges, cfg.MonotonicMs = f, func() int64 { return now }
	r := New(cfg)
	for _, step := range []struct {
		why             string
		tenant          proto.TenantID
		afterMs         int64
		routes, lookups int
	}{
		{"the first", 1, 0, 1, 1},
		{"another tenant of the range", 2, 0, 1, 1},
		{"the first again", 1, 0, 1, 2},
		{"another tenant, later", 2, sharedLookupMs, 1, 3},
		{"a tenant with two ranges", 3, 0, 2, 4},
	} {
		now += step.afterMs
		p, err := authz.NewPrincipal(step.tenant, authz.RoleTenant)
		if err != nil {
			t.Fatal(err)
		}
		routes, err := r.Routes(t.Context(), p, &vipkvpb.LocateRequest{})
		if err != nil || len(routes) != step.routes || f.Lookups != step.lookups {
			t.Errorf("%s: %d routes after %d lookups (%v), want %d after %d",
				step.why, len(routes), f.Lookups, err, step.routes, step.lookups)
		}
	}
}
