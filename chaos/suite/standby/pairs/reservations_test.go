package pairs_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (s *pairSite) reserve(name string, units uint64) error {
	return errorOf(s.admin.SetQuota(s.t.Context(), name, client.QuotaChange{ReservedUnitsPerSecond: &units}))
}

// wantReserved checks the reservation of a tenant, and the sum of all on the shared nodes.
func (s *pairSite) wantReserved(name string, own, sum uint64) {
	s.t.Helper()
	quota, pool := sure(s.admin.GetQuota(s.t.Context(), name))(s.t).Quota, sure(s.admin.Capacity(s.t.Context()))(s.t)[0]
	if quota.ReservedUnitsPerSecond != own || pool.ReservedUnitsPerSecond != sum {
		s.t.Fatalf("tenant %s has %v in %v; want %d of %d units", name, quota, pool, own, sum)
	}
}

func (s *pairSite) awaitShortage(want string) {
	s.t.Helper()
	s.until(want, func() string { return fmt.Sprint(sure(s.Status(s.t.Context()))(s.t).Warnings) })
}

// newReservable returns a cluster with the tenant bank. Each node but one can promise 480 units a second.
func newReservable(t *testing.T, nodes int) *pairSite {
	o := options(t)
	o.Tune = func(n *node.Tunables) { n.LoadCapacity = 1000 }
	c := asPairSite(t, "east", sure(bubble.New(t.Context(), nodes, o))(t))
	sure(c.NewTenant(t.Context(), "bank"))(t)
	return c
}

func TestReservationsNeverExceedTheirNodes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newReservable(t, 4), t.Context()
		fails(t, c.reserve("bank", 2000), "need 6 shared nodes, so that one may fail, and the cluster has 4")
		must(t, c.reserve("bank", 600))
		rivals := []string{"a", "b", "c", "d"}
		for _, name := range rivals {
			sure(c.NewTenant(ctx, name))(t)
		}
		var racing sync.WaitGroup
		for _, name := range rivals {
			racing.Go(func() {
				if err := c.reserve(name, 500); err != nil && status.Code(err) != codes.FailedPrecondition {
					t.Error(err)
				}
			})
		}
		racing.Wait()
		c.wantReserved("bank", 600, 1100)
		fails(t, errorOf(c.admin.DecommissionNode(ctx, 4)), "node 4 cannot leave: reservations of 1100")
		elsewhere := &vipkvpb.PlacementPolicy{Require: map[string]string{"pool": "vip"}}
		fails(t, errorOf(c.admin.PlaceTenant(ctx, "bank", elsewhere)), "need 3 nodes with pool=vip")

		driver := int(sure(c.Status(ctx))(t).PlacementLeaderNode)
		c.PowerLoss(driver)
		time.Sleep(time.Minute)
		c.awaitShortage("need 4 shared nodes, so that one may fail, and the cluster has 3")
		if got := sure(c.Metric(ctx, driver%4+1, `vipkv_pool_nodes_for_reservations{pool=""}`))(t); got != 4 {
			t.Errorf("the metric asks for %v nodes", got)
		}
		must(t, c.reserve("bank", 599)) // less is always possible
		must(t, c.Start(driver))
		must(t, c.WaitHealthy(ctx, 4))
		must(t, c.reserve("bank", 0))
		sure(c.admin.DecommissionNode(ctx, 4))(t)
		fails(t, c.reserve("bank", 600), "the cluster has 3")
	})
}

func TestCopiesKeepAReservationOrWarn(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newReservable(t, 3), t.Context()
		must(t, c.reserve("bank", 400))
		clone := func(name string) (warnings string) {
			source := sure(restore.FromCluster(ctx, c.admin, "bank", 0))(t)
			defer source.Close()
			sure(source.Into(ctx, c.admin, restore.Target{Name: name}))(t)
			return strings.Join(source.Warnings, "\n")
		}
		if first, second := clone("first"), clone("second"); first != "" || !strings.Contains(second, "second has no reservation: reservations of 1200") {
			t.Errorf("the warnings are %q and %q", first, second)
		}
		c.wantReserved("first", 400, 800)
		c.wantReserved("second", 0, 800)
		old, by := sure(c.admin.GetTenant(ctx, "bank"))(t), sure(c.admin.GetTenant(ctx, "second"))(t)
		sure(c.admin.ReplaceTenantWith(ctx, &vipkvpb.ReplaceTenantRequest{Name: "bank", By: "second", Id: old.Id, ById: by.Id}))(t)
		sure(c.admin.DeleteTenant(ctx, "second"))(t)
		c.wantReserved("bank", 400, 800)
		sure(c.admin.DeleteTenant(ctx, "first"))(t)
		c.wantReserved("bank", 400, 400)
	})
}

func TestSmallStandbyKeepsAReservationAndWarns(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 3, func(name string, o *bubble.Options) {
			o.Tune = func(n *node.Tunables) { n.LoadCapacity = map[string]int{"east": 1000, "west": 500}[name] }
		})
		must(t, p.east.reserve("bank", 900))
		p.west.awaitShortage("reservations of 900 request units a second need 5 shared nodes")
		must(t, p.west.switchHere("bank"))
		p.settle(p.west, p.east)
		p.west.wantReserved("bank", 900, 900)
		p.east.wantReserved("bank", 900, 900)
	})
}
