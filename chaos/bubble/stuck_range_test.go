package bubble_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// placeApart puts the last range on the nodes 3, 4 and 5, and all others on 1, 2 and 3. It returns the last range's id.
func placeApart(t *testing.T, c *bubble.Cluster) uint64 {
	admin := sure(c.Admin(t.Context()))(t)
	for range 100 {
		ranges, placed := sure(c.Ranges(t.Context()))(t), true
		for i, r := range ranges {
			want := []uint64{1, 2, 3}
			if i == len(ranges)-1 {
				want = []uint64{3, 4, 5}
			}
			var extra []uint64
			for _, replica := range r.Replicas {
				if at := slices.Index(want, replica.StoreId); at >= 0 {
					want = slices.Delete(want, at, at+1)
				} else {
					extra = append(extra, replica.StoreId)
				}
			}
			if placed = placed && len(want)+len(extra) == 0; len(want) > 0 && len(extra) > 0 {
				_ = admin.MoveReplica(t.Context(), r.Id, extra[0], want[0]) // the next round checks
			}
		}
		if placed {
			return ranges[len(ranges)-1].Id
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatal("the ranges do not stay in place")
	return 0
}

// One range loses its quorum. A gateway with one connection keeps calling it, with small and large requests of several kinds.
func TestCallsThatWaitForARangeTakeNothingFromOthers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := sure(bubble.New(ctx, 5, options(t)))(t)
		o := c.ClientOptions()
		o.Endpoints, o.Credential = o.Endpoints[:1], sure(c.NewTenant(ctx, "acme"))(t)
		sure(c.SplitAndWait(ctx, "acme", []byte("m")))(t)
		stuck := placeApart(t, c)
		for n := 2; n <= 5; n++ {
			c.Net.Firewall(c.ClientAddr(), c.Addr(n), true)
		}
		cl := sure(client.Open(ctx, o))(t)
		put := func(key string, size int) error {
			_, err := cl.Put(ctx, []byte(key), make([]byte, size), client.PutOptions{})
			return err
		}
		must(t, put("a", 1))
		must(t, put("z", 1))
		c.Isolate(4, false)
		c.Isolate(5, false)
		time.Sleep(time.Second) // the lease ends

		var calls sync.WaitGroup
		var slow atomic.Int32
		offer := func(perSecond int, call func(i int)) {
			calls.Go(func() {
				for i := range 12 * perSecond {
					calls.Go(func() { call(i) })
					time.Sleep(time.Second / time.Duration(perSecond))
				}
			})
		}
		fails := func(perSecond int, call func(i int) error) {
			offer(perSecond, func(i int) {
				if err := call(i); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("range %d: no known leader", stuck)) {
					t.Errorf("a call to the stuck range: %v", err)
				}
			})
		}
		fails(100, func(i int) error { return put(fmt.Sprint("z", i), 1) })
		fails(100, func(int) error { _, err := cl.Get(ctx, []byte("z")); return err })
		fails(1, func(int) error { return put("z", 200<<10) })
		fails(10, func(int) error {
			_, err := cl.BatchAppend(ctx, []client.Append{{Stream: "s", Records: []client.Record{{Body: []byte("m")}}}}, client.BatchAppendOptions{})
			return err
		})
		fails(10, func(i int) error {
			_, err := cl.Commit(ctx, client.Transaction{Mutations: []client.Mutation{{Key: fmt.Append(nil, "b", i)}, {Key: []byte("z")}}})
			return err
		})
		// The node needs a moment to tell the loss from a failover, and longer for large requests.
		for size, after := range map[int]time.Duration{1: 1500 * time.Millisecond, 200 << 10: 4 * time.Second} {
			from := time.Now().Add(after)
			offer(4, func(int) {
				began := time.Now()
				if err := put("a", size); err != nil {
					t.Errorf("a call to the healthy range: %v", err)
				}
				if took := time.Since(began); began.After(from) && took > 100*time.Millisecond && slow.Add(1) < 5 {
					t.Errorf("%v after the grace, a put of %d bytes to the healthy range took %v", began.Sub(from), size, took)
				}
			})
		}
		calls.Wait()
		c.Net.HealAll()
		must(t, put("z", 1))
		must(t, cl.Close())
		must(t, c.Close())
	})
}

// Narrow links between the nodes overload the only range. Its calls are shed as overload, so the window shrinks, and none is told of a lost leader.
func TestOverloadedRangeIsNotTakenForUnavailable(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := sure(bubble.New(t.Context(), 3, options(t)))(t)
		cl := sure(c.Tenant(t.Context(), "acme"))(t)
		sure(cl.Put(t.Context(), []byte("k"), nil, client.PutOptions{}))(t)
		for link := range 9 {
			c.Net.Narrow(c.Addr(link/3+1), c.Addr(link%3+1), 1_000_000)
		}
		var calls sync.WaitGroup
		value := make([]byte, 1500)
		_, _ = rand.Read(value) // or it would be compressed
		var served, shed, blamed atomic.Int32
		for i := range 9000 {
			calls.Go(func() {
				switch _, err := cl.Put(t.Context(), fmt.Append(nil, "k", i), value, client.PutOptions{}); {
				case err == nil:
					served.Add(1)
				case strings.Contains(err.Error(), "no known leader"):
					blamed.Add(1)
				case rpcerr.IsOverloaded(err):
					shed.Add(1)
				}
			})
			time.Sleep(200 * time.Microsecond)
		}
		calls.Wait()
		t.Logf("%d calls were served, %d shed, and %d told of a lost leader", served.Load(), shed.Load(), blamed.Load())
		if served.Load() == 0 || shed.Load() == 0 || blamed.Load() > 0 {
			t.Error("want some calls served, some shed, and none told of a lost leader")
		}
		sure(cl.Put(t.Context(), []byte("k"), nil, client.PutOptions{}))(t)
		must(t, c.Close())
	})
}
