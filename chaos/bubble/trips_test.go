package bubble_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
)

const regionTrip = 40 * time.Millisecond

// meanTrips lets 32 callers make calls for 1.5 s, and returns the mean time of those after the first 0.5 s, in units of regionTrip.
func meanTrips(t *testing.T, call func(caller, n int) error) float64 {
	var wg sync.WaitGroup
	var calls, waited atomic.Int64
	from := time.Now().Add(500 * time.Millisecond)
	for caller := range 32 {
		wg.Go(func() {
			time.Sleep(rand.N(2 * regionTrip))
			for n := 0; time.Since(from) < time.Second; n++ {
				began := time.Now()
				if err := call(caller, n); err != nil {
					t.Error(err)
					return
				}
				if began.After(from) {
					calls.Add(1)
					waited.Add(int64(time.Since(began)))
				}
			}
		})
	}
	wg.Wait()
	return float64(waited.Load()) / float64(calls.Load()) / float64(regionTrip)
}

// Each node is in a region of its own. The sends go to a range whose leader is not beside the oracle. The commits go to all pairs
// of six ranges, of which each node leads two.
func TestRoundTripsBetweenRegions(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: three nodes and a thousand writes")
	}
	inBubble(t, func(t *testing.T) {
		ctx, o := t.Context(), options(t)
		o.UntrackedDisks = true
		c, err := bubble.New(ctx, 3, o)
		must(t, err)
		cl, err := c.Tenant(ctx, "acme")
		must(t, err)
		admin, err := c.Admin(ctx)
		must(t, err)
		room := func(caller int) string { return fmt.Sprint("room/", caller) }
		for caller := range 32 {
			_, err := cl.SetMembers(ctx, room(caller), client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}})
			must(t, err)
		}
		_, err = c.SplitAndWait(ctx, "acme", []byte("1"), []byte("2"), []byte("3"), []byte("4"), []byte("5"))
		must(t, err)
		time.Sleep(10 * time.Second) // the balancer ends its work
		ranges, err := c.WaitLeaders(ctx)
		must(t, err)
		for i, r := range ranges[len(ranges)-6:] { // the last one has the streams, and is led by the node before the oracle's
			must(t, admin.TransferLeader(ctx, r.Id, (ranges[0].LeaderStore-1+uint64(i))%3+1))
		}
		for from := 1; from <= 3; from++ {
			for _, to := range []int{from%3 + 1, (from+1)%3 + 1} {
				c.Net.Delay(c.Addr(from), c.Addr(to), regionTrip/2)
			}
		}
		time.Sleep(4 * time.Second)
		placed, err := c.WaitLeaders(ctx)
		must(t, err)
		if placed[0].LeaderStore == placed[len(placed)-1].LeaderStore {
			t.Fatal("the oracle's node leads the streams")
		}
		sends := meanTrips(t, func(caller, _ int) error {
			_, err := cl.Send(ctx, room(caller), "ada", client.Record{Body: []byte("hello")}, client.SendOptions{})
			return err
		})
		commits := meanTrips(t, func(caller, n int) error {
			put := func(inRange int) client.Mutation {
				return client.Mutation{Key: fmt.Appendf(nil, "%d/%d/%d", inRange%6, caller, n), Value: []byte("v")}
			}
			_, err := cl.Commit(ctx, client.Transaction{Mutations: []client.Mutation{put(caller + n), put(caller + n + 1 + caller%5)}})
			return err
		})
		t.Logf("round trips: %.2f for a send, %.2f for a commit in two ranges; leaders by node: %v", sends, commits, placed.Leaders())
		if sends > 2.25 || commits > 2.9 {
			t.Error("the limits are 2.25 and 2.9")
		}
		must(t, c.Close())
	})
}
