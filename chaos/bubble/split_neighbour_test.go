package bubble_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
)

// Each split has a quiet tenant on either side of it. With five nodes, some calls enter at a node without a replica.
func TestSplitOfANeighbourDelaysNoCall(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const nodes, splits, delayMax = 5, 6, 50 * time.Millisecond
		ctx, key := t.Context(), []byte("k")
		c := sure(bubble.New(ctx, nodes, options(t)))(t)
		for link := range nodes * nodes { // as between zones
			c.Net.Delay(c.Addr(link/nodes+1), c.Addr(link%nodes+1), time.Millisecond)
		}
		var tenants []*client.Client
		for i := range 2*splits + 1 {
			tenants = append(tenants, sure(c.Tenant(ctx, fmt.Sprint("tenant", i)))(t))
			sure(tenants[i].Put(ctx, key, nil, client.PutOptions{}))(t)
		}
		for loud := 1; loud < len(tenants); loud += 2 {
			calls := measure.Load{Rate: 400, WarmUp: 50 * time.Millisecond}.During(ctx, func(ctx context.Context, call measure.Call) error {
				quiet := tenants[loud-1+call.N%2*2]
				if call.N%4 < 2 {
					return errorOf(quiet.Get(ctx, key))
				}
				return errorOf(quiet.Put(ctx, fmt.Append(nil, call.N), nil, client.PutOptions{}))
			}, func() {
				sure(c.Split(ctx, fmt.Sprint("tenant", loud), []byte("m")))(t)
				time.Sleep(150 * time.Millisecond)
			})
			t.Logf("split of tenant %d: median %v, slowest %v", loud, calls.Latency(0.5), calls.Latency(1))
			if delay := calls.Latency(1) - calls.Latency(0.5); calls.Err != nil || delay > delayMax {
				t.Errorf("the split of tenant %d has delayed a call by %v; first error: %v", loud, delay, calls.Err)
			}
		}
		must(t, c.Close())
	})
}
