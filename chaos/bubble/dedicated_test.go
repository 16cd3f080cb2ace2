package bubble_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// newDedicated returns a cluster with the shared nodes 1 to 3, followed by three nodes for each pool. The tenant bank has
// the first pool to itself, and the system range lies in the last.
func newDedicated(t *testing.T, pools ...string) (c *site, credential string) {
	ctx, o := t.Context(), options(t)
	o.Amend = func(n int, cfg *node.Config) {
		if n > 3 {
			cfg.Locality = map[string]string{"pool": pools[(n-4)/3]}
		}
	}
	c = asSite(t, sure(bubble.New(ctx, 3+3*len(pools), o))(t))
	credential = sure(c.NewTenant(ctx, "bank"))(t)
	in := func(pool string) *vipkvpb.PlacementPolicy {
		return &vipkvpb.PlacementPolicy{Require: map[string]string{"pool": pool}, Exclusive: true}
	}
	sure(c.admin.PlaceTenant(ctx, "bank", in(pools[0])))(t)
	sure(c.admin.PlaceSystemRange(ctx, in(pools[len(pools)-1])))(t)
	bubbletest.Until(t, "the cluster", "placed: true", func() string {
		bank, system := sure(c.admin.TenantPlacement(ctx, "bank"))(t), sure(c.admin.SystemRangePlacement(ctx))(t)
		return fmt.Sprint("placed: ", bank.RangesPlaced+system.RangesPlaced == bank.Ranges+system.Ranges, bank, system)
	})
	return c, credential
}

// clientOfNodes returns a new client whose endpoints are the nodes first to last.
func (s *site) clientOfNodes(credential string, first, last int) *client.Client {
	o := s.ClientOptions()
	o.Credential, o.Endpoints = credential, o.Endpoints[first-1:last]
	cl := sure(client.Open(s.t.Context(), o))(s.t)
	s.t.Cleanup(func() { must(s.t, cl.Close()) })
	return cl
}

// chatOnce makes the calls of a chat in a new room, and returns how long they took.
func chatOnce(t *testing.T, cl *client.Client) time.Duration {
	t.Helper()
	ctx, began := t.Context(), time.Now()
	room := fmt.Sprint("room/", began.UnixNano())
	sure(cl.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{{User: "ann"}, {User: "bob"}}, Record: &client.Record{}}))(t)
	before := sure(cl.Changes(ctx, client.Stream(room), client.ChangesOptions{}))(t)
	sure(cl.Send(ctx, room, "ann", client.Record{Body: []byte("hi")}, client.SendOptions{}))(t)
	if page := sure(cl.InboxPage(ctx, "bob", client.InboxOptions{}))(t); len(page.Conversations) == 0 {
		t.Error("the inbox is empty")
	}
	if after := sure(cl.Changes(ctx, client.Stream(room), client.ChangesOptions{WatchOptions: client.WatchOptions{Token: before.Token}, Wait: time.Second}))(t); len(after.Changes) != 1 {
		t.Errorf("the changes of the room: %v", after)
	}
	sure(cl.Put(ctx, []byte(room), []byte("typing"), client.PutOptions{TTL: time.Minute}))(t)
	return time.Since(began)
}

func servesWithoutSharedNodes(t *testing.T, outage time.Duration, pools ...string) {
	c, credential := newDedicated(t, pools...)
	old := c.clientOfNodes(credential, 4, 6)
	chatOnce(t, old)
	serves := func(when string) {
		t.Helper()
		took := max(chatOnce(t, old), chatOnce(t, c.clientOfNodes(credential, 4, 6)))
		if t.Logf("%s: %v", when, took); took > time.Second {
			t.Errorf("%s, the calls took %v", when, took)
		}
	}
	driver := int(sure(c.Status(t.Context()))(t).PlacementLeaderNode)
	c.PowerLoss(1, 2, 3)
	serves("at once")
	time.Sleep(outage)
	serves("after " + outage.String())
	for _, n := range []int{driver, 4} {
		c.PowerLoss(n)
		time.Sleep(5 * time.Second)
		t.Logf("without node %d: %v", n, chatOnce(t, old))
		must(t, c.Start(n))
		time.Sleep(15 * time.Second)
		if why := sure(c.NotVotingReason(t.Context(), n))(t); why != "" {
			t.Errorf("node %d would stay out of its load balancer: %s", n, why)
		}
	}
	serves("after the restarts")
}

func TestPoolWithTheSystemRangeServesWithoutSharedNodes(t *testing.T) {
	inBubble(t, func(t *testing.T) { servesWithoutSharedNodes(t, 3*time.Minute, "vip") })
}

func TestPoolBesideASystemPoolServesWithoutSharedNodes(t *testing.T) {
	inBubble(t, func(t *testing.T) { servesWithoutSharedNodes(t, 5*time.Second, "vip", "system") })
}

// Virtual time knows no lack of CPU. To other nodes, an overloaded one is one that stays connected and answers late.
func TestPoolDoesNotWaitForOverloadedSharedNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: six nodes, and minutes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		c, credential := newDedicated(t, "vip")
		old := c.clientOfNodes(credential, 4, 6)
		for shared := 1; shared <= 3; shared++ {
			for to := 1; to <= 6; to++ {
				c.Net.Delay(c.Addr(shared), c.Addr(to), 700*time.Millisecond)
			}
		}
		defer c.Net.HealAll()
		for range 10 {
			time.Sleep(3 * time.Second)
			if took := max(chatOnce(t, old), chatOnce(t, c.clientOfNodes(credential, 4, 6))); took > 300*time.Millisecond {
				t.Errorf("the calls took %v", took)
			}
		}
	})
}

func TestPoolErasesAndStaysIdleWithoutSharedNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		c, credential := newDedicated(t, "vip")
		ctx, bank := t.Context(), c.clientOfNodes(credential, 4, 6)
		sure(c.NewTenant(ctx, "shop"))(t)
		chatOnce(t, bank)
		time.Sleep(20 * time.Second)
		c.PowerLoss(1, 2, 3)
		sure(bank.EraseUser(ctx, "bob", client.EraseOptions{}))(t)
		time.Sleep(90 * time.Second)
		for n := 1; n <= 3; n++ {
			must(t, c.Start(n))
		}
		time.Sleep(40 * time.Second)
		own, shared := sure(bank.Report(ctx, nil))(t), sure(c.admin.TenantReport(ctx, "shop", nil))(t)
		if own.Total.NoDataMs > 0 || shared.Total.NoDataMs < 60_000 || len(own.Users) != 1 {
			t.Errorf("the pool's tenant has %v and the users %v, and the other %v", own.Total, own.Users, shared.Total)
		}
	})
}

func TestExclusivePoolSendsOtherTenantsAway(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, credential := newDedicated(t, "vip")
		ctx, shop := t.Context(), sure(c.NewTenant(t.Context(), "shop"))(t)
		put := func(cl *client.Client) error { return errorOf(cl.Put(ctx, []byte("k"), nil, client.PutOptions{})) }
		if got := fmt.Sprint(sure(c.admin.TenantPlacement(ctx, "bank"))(t).DependsOn); got != "[the shared nodes, only to store its usage, reports and events]" {
			t.Errorf("the tenant depends on %s", got)
		}
		stranger := c.clientOfNodes(shop, 4, 6)
		fails(t, put(stranger), "this node is dedicated to other tenants")
		for range 10 { // each begins at a random endpoint
			chatOnce(t, c.clientOfNodes(shop, 1, 6))
		}
		for n := 4; n <= 6; n++ {
			if units := sure(c.Metric(ctx, n, "vipkv_request_units_total"))(t); units > 0 {
				t.Errorf("node %d has served %v units", n, units)
			}
		}

		bank := c.clientOfNodes(credential, 1, 6)
		must(t, put(bank))
		sure(c.admin.PlaceTenant(ctx, "bank", nil))(t) // the system range keeps the pool exclusive
		for range 100 {
			must(t, put(bank))
			time.Sleep(200 * time.Millisecond)
		}
		fails(t, put(c.clientOfNodes(credential, 4, 6)), "this node is dedicated to other tenants")
		sure(c.admin.PlaceSystemRange(ctx, nil))(t)
		must(t, put(stranger))
	})
}
