package bubble_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
)

// gaps writes to each range every 50 ms for d, without waiting for earlier answers, and returns the longest time
// without an acknowledgement of each.
func gaps(t *testing.T, cl *client.Client, ranges int, d time.Duration) []time.Duration {
	out := make([]time.Duration, ranges)
	var all sync.WaitGroup
	for r := range ranges {
		var mu sync.Mutex
		last := time.Now()
		for i := range int(d / (50 * time.Millisecond)) {
			all.Go(func() {
				time.Sleep(time.Duration(i) * 50 * time.Millisecond)
				if _, err := cl.Put(t.Context(), fmt.Appendf(nil, "%d/%d", r, i), nil, client.PutOptions{}); err != nil {
					t.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				out[r] = max(out[r], time.Since(last))
				last = time.Now()
			})
		}
	}
	all.Wait()
	return out
}

// Writes go on about an election timeout after their leader was cut off. All waited a second longer if the leader of the
// system range was cut off, too, and some if clients or nodes asked the placement driver for the new leader.
func TestWritesGoOnSoon(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const ranges = 6
		c, err := bubble.New(t.Context(), 3, options(t))
		must(t, err)
		cl, err := c.Tenant(t.Context(), "acme")
		must(t, err)
		for r := 1; r < ranges; r++ {
			_, err = c.Split(t.Context(), "acme", fmt.Appendf(nil, "%d", r))
			must(t, err)
		}
		time.Sleep(20 * time.Second) // the leaders are spread
		var long []time.Duration
		for i := range 9 {
			time.AfterFunc(time.Second+time.Duration(i)*37*time.Millisecond, func() { c.Isolate(i%3+1, false) })
			for _, gap := range gaps(t, cl, ranges, 6*time.Second) {
				if gap > 500*time.Millisecond { // the range's leader was lost, or the one of the system range
					long = append(long, gap)
				}
			}
			c.Net.HealAll()
			must(t, c.WaitHealthy(t.Context(), 3))
			time.Sleep(10 * time.Second)
		}
		slices.Sort(long)
		t.Logf("%d gaps: median %v, longest %v", len(long), long[len(long)/2], long[len(long)-1])
		if long[len(long)*3/4] > 1300*time.Millisecond {
			t.Errorf("a quarter of the gaps is too long: %v", long)
		}
		must(t, c.Close())
	})
}
