package route

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// slowRanges answers late, so that requests overlap.
type slowRanges struct {
	routetest.Ranges
	leader proto.StoreID // the only store that executes; others are down
}

func (f *slowRanges) Lookup(ctx context.Context, key []byte, limit int) (
	[]*internalpb.RangeLocation, error) {
	time.Sleep(50 * time.Millisecond)
	return f.Ranges.Lookup(ctx, key, limit)
}

func (f *slowRanges) Execute(_ context.Context, s proto.StoreID, _ *mvcc.Command) (
	*mvcc.Response, error) {
	time.Sleep(time.Millisecond)
	f.Lock()
	defer f.Unlock()
	f.Asked = append(f.Asked, s)
	if s != f.leader {
		return nil, status.Error(codes.Unavailable, "connection refused")
	}
	return &mvcc.Response{}, nil
}

// After the loss of a range's leader, each request asked the placement driver for the route, again and again. A
// driver that was just elected on a busy machine was overloaded and answered no request.
func TestLostLeaderIsLookedUpOnceForAllRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests = 300
		f := &slowRanges{leader: 3}
		f.Locations = []*internalpb.RangeLocation{routetest.Range(1, "a", "", 1, 1)} // the driver still believes in store 1
		r := testRouter(&f.Ranges)
		r.cfg.Ranges = f
		var all sync.WaitGroup
		for range requests {
			all.Go(func() {
				if _, err := r.Send(t.Context(), to("k", put())); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if f.Lookups > 2 {
			t.Errorf("%d lookups", f.Lookups)
		}
		if len(f.Asked) > 3*requests {
			t.Errorf("%d attempts at %d requests, on three stores", len(f.Asked), requests)
		}
	})
}

// When a request gives up while it looks a route up for others too, one of the others repeats the lookup.
func TestLookupOutlivesTheRequestThatBeganIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &gaveUp{first: true}
		f.leader, f.Locations = 1, []*internalpb.RangeLocation{routetest.Range(1, "a", "", 1, 1)}
		r := testRouter(&f.Ranges)
		r.cfg.Ranges = f
		var all sync.WaitGroup
		short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		all.Go(func() {
			if _, err := r.Send(short, to("k", put())); err == nil {
				t.Error("it was answered before the lookup was")
			}
		})
		synctest.Wait()
		all.Go(func() {
			if _, err := r.Send(t.Context(), to("l", put())); err != nil {
				t.Error(err)
			}
		})
		all.Wait()
	})
}

// gaveUp never finishes its first lookup.
type gaveUp struct {
	slowRanges
	first bool
}

func (f *gaveUp) Lookup(ctx context.Context, key []byte, limit int) (
	[]*internalpb.RangeLocation, error) {
	if f.first {
		f.first = false
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return f.slowRanges.Lookup(ctx, key, limit)
}

func TestCommandWithAKnownLeaderDoesNotTakeTheMutex(t *testing.T) {
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(1, "a", "", 1, 1)},
		Run: func(proto.StoreID, *mvcc.Command) error { return nil }}
	r := testRouter(f)
	r.insert(f.Locations...)
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, err := r.Send(t.Context(), to("k", put())); err != nil {
		t.Fatal(err)
	}
}

func BenchmarkCachedLocation(b *testing.B) {
	r, routes := testRouter(&routetest.Ranges{}), make([]mvcc.Route, 1000)
	for i := range routes {
		routes[i].Key = fmt.Appendf(nil, "%04d", i)
		r.insert(routetest.Range(uint64(i+1), string(routes[i].Key), fmt.Sprintf("%04d", i+1), 1, 1))
	}
	b.RunParallel(func(pb *testing.PB) {
		for i := 0; pb.Next(); i += 7 {
			r.confirmLeader(r.cached(routes[i%len(routes)]))
		}
	})
}
