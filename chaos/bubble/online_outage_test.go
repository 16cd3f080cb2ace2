package bubble_test

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Two of five nodes fail, so that some conversations have no majority. A user goes on getting the messages of the others,
// and needs no catch-up afterwards. A node that has lost all others sends its users away.
func TestOnlineUsersOutlastARangeWithoutAMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: five nodes run for two minutes of virtual time")
	}
	inBubble(t, func(t *testing.T) {
		w, acme, credential := quiet(t, 5)
		defer func() { must(t, w.Close()) }()
		ctx, goOffline := context.WithCancel(t.Context())
		admin, err := w.Admin(ctx)
		must(t, err)
		_, err = admin.PlaceSystemRange(ctx, &vipkvpb.PlacementPolicy{Replicas: 5})
		must(t, err)
		tenant, err := admin.GetTenant(ctx, "acme")
		must(t, err)
		start := func(room string) []byte { return keys.StreamPrefix(proto.TenantID(tenant.Id), []byte(room)) }
		rooms := []string{"a", "b", "c", "d", "e", "f"}
		for _, room := range rooms {
			_, err := acme.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}})
			must(t, err)
			_, err = admin.SplitRange(ctx, start(room))
			must(t, err)
		}
		w.sleep(30 * time.Second) // the replicas are spread
		w.mend()

		o := w.ClientOptions()
		var mayLeave atomic.Bool // until then, the gateway reaches only node 1
		dial := o.Dial
		o.Credential, o.Dial = credential, func(ctx context.Context, addr string) (net.Conn, error) {
			if addr != o.Endpoints[0] && !mayLeave.Load() {
				return nil, net.ErrClosed
			}
			return dial(ctx, addr)
		}
		gateway, err := client.Open(ctx, o)
		must(t, err)
		var loop sync.WaitGroup
		defer func() { goOffline(); loop.Wait(); must(t, gateway.Close()) }()
		events := make(chan string, 100)
		loop.Go(func() {
			for u := range gateway.FollowInbox(ctx, "ada", &client.FollowState{}, client.FollowOptions{FromNow: true, OnLive: func() { events <- "live" }}) {
				if len(u.Records) > 0 {
					events <- u.Stream
				}
			}
		})
		expect := func(want string) {
			t.Helper()
			select {
			case got := <-events:
				if got != want {
					t.Fatalf("got %q, want %q", got, want)
				}
			case <-time.After(15 * time.Second):
				t.Fatalf("%q does not arrive", want)
			}
		}
		deliver := func(room string) {
			t.Helper()
			_, err := acme.Send(ctx, room, "ada", client.Record{}, client.SendOptions{})
			must(t, err)
			expect(room)
		}
		expect("live")

		ranges, err := w.Ranges(ctx)
		must(t, err)
		storesOf := func(room string) (stores []int) {
			i := slices.IndexFunc(ranges, func(r *vipkvpb.RangeInfo) bool { return string(r.Start) == string(start(room)) })
			for _, r := range ranges[i].Replicas {
				stores = append(stores, int(r.StoreId))
			}
			return stores
		}
		var failed []int
		var kept []string
		for i := 0; len(kept) == 0; i++ {
			if i == len(rooms) {
				t.Fatalf("all conversations are on the same nodes: %v", ranges)
			}
			failed = slices.DeleteFunc(storesOf(rooms[i]), func(n int) bool { return n == 1 })
			failed = failed[len(failed)-2:]
			kept = slices.DeleteFunc(slices.Clone(rooms), func(room string) bool {
				return slices.Contains(storesOf(room), failed[0]) && slices.Contains(storesOf(room), failed[1])
			})
		}
		w.PowerLoss(failed...)
		w.sleep(30 * time.Second)
		for _, room := range kept {
			deliver(room)
		}
		w.mend()
		for _, room := range rooms {
			deliver(room)
		}

		mayLeave.Store(true)
		w.Isolate(1, true)
		w.sleep(25 * time.Second)
		expect("live")
		deliver(rooms[0])
		w.mend()
		t.Log(kept, "were available without the nodes", failed)
	})
}
