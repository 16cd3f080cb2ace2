package pair

import (
	"context"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// passes finds no erasures up to the time 300, and notes where each pass begins.
type passes struct {
	Eraser
	since []uint64
}

func (p *passes) FindErasures(_ context.Context, _ proto.TenantID, s *vipkvpb.RedactionSearch) (*internalpb.ErasuresResponse, error) {
	p.since = append(p.since, s.Since)
	return &internalpb.ErasuresResponse{Search: &vipkvpb.RedactionSearch{Since: 300, Passes: s.Passes + 1}}, nil
}

func TestRecoveredStandbySearchesWhatItHadOnlyStaged(t *testing.T) {
	p, opened := &record{Tenant: 7, Role: standby, At: 200}, follow.Status{Applied: 200, Received: 200, Consistent: true}
	whileIdle, _ := idleBranch(p, opened)
	afterPromotion, _ := promotedBranch(p, nil)
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range []branch{whileIdle, afterPromotion} {
		ctx, kv, found := t.Context(), tenanttest.New(), new(passes)
		r := &runner{follower: follow.New(follow.Config{KV: kv, Local: new(journal.Journal)}), Service: &Service{cfg: Config{KV: kv,
			Fences: tenant.NewFences(nil), ClusterVersion: version.Fixed(version.Readiness), Eraser: func() Eraser { return found }}}}
		check(r.putRecord(ctx, "standby/positions", &internalpb.StandbyPositions{
			Positions: []*internalpb.StandbyPosition{{Tenants: []uint32{7}, Applied: 100, Received: 200}}}))
		check(r.searchFromApplied(ctx, []*record{p}))
		_, keep := r.branches(nil, map[proto.TenantID]follow.Status{7: opened})
		check(r.dropSearches(ctx, keep))
		b.local = p // instead of a link
		for range 2 {
			_, err := r.carry(ctx, b)
			check(err)
		}
		if !slices.Equal(found.since, []uint64{100, 300}) {
			t.Errorf("idle %v: the passes begin at %v", b.idle, found.since)
		}
	}
}
