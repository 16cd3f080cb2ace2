package bubble_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// slow delays all links of a node in both directions, including those to clients.
func (w *world) slow(n int, d time.Duration) {
	ends := []string{w.ClientAddr()}
	for _, other := range w.others(n) {
		ends = append(ends, w.Addr(other))
	}
	for _, end := range ends {
		w.Net.Delay(w.Addr(n), end, d)
		w.Net.Delay(end, w.Addr(n), d)
	}
}

// apart waits until the tenant's range and the system range have different leaders, and returns both.
func (w *world) apart() (tenant, system int) {
	w.t.Helper()
	for range 600 {
		ranges, err := w.Ranges(w.t.Context())
		must(w.t, err)
		tenant, system = int(ranges[len(ranges)-1].LeaderStore), int(ranges[0].LeaderStore)
		if tenant != 0 && system != 0 && tenant != system {
			return tenant, system
		}
		w.sleep(100 * time.Millisecond)
	}
	w.t.Fatal("one node leads all ranges")
	return 0, 0
}

// One follower's network is slow, then it hangs: connections stay open, but nothing arrives.
func TestSlowAndHungFollower(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		w.sleep(2 * time.Second)
		tenant, system := w.apart()
		n := 6 - tenant - system
		w.during("a follower is slow", 100, func() {
			w.slow(n, 400*time.Millisecond)
			w.sleep(15 * time.Second)
		})
		w.mend()
		w.during("a follower hangs", 200, func() {
			w.Isolate(n, false)
			w.sleep(30 * time.Second)
		})
		w.mend()
		w.sleep(3 * time.Second)
		w.finish(500)
	})
}

// The leader of the system range, which hands out timestamps, has a slow network. Each write needs two round trips
// over it, to the node and from the node to a majority. Writes become slow but do not stop.
func TestSlowOracle(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		w.sleep(2 * time.Second)
		_, system := w.apart()
		w.during("the oracle is slow", 20, func() {
			w.slow(system, 150*time.Millisecond)
			w.sleep(30 * time.Second)
		})
		w.mend()
		w.sleep(3 * time.Second)
		w.finish(100)
	})
}

// The leader's disk stalls and recovers; in the next stall the leader loses power. A store with hanging log writes
// hands over the leadership of its ranges, so that requests wait only once, for about a second.
func TestStalledDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var stalled atomic.Int64 // the node with the stalled disk; 0: none
		o := options(t)
		o.WrapFS = func(n int, fs engine.FS) engine.FS {
			return faultfs.InjectFS(fs, faultfs.FaultRule{Ops: faultfs.FaultWrite | faultfs.FaultSync,
				Active: func() bool {
					for stalled.Load() == int64(n) {
						time.Sleep(10 * time.Millisecond)
					}
					return false
				}})
		}
		w := newWorld(t, 3, o)
		w.sleep(4 * time.Second)
		w.split(4)
		w.sleep(4 * time.Second) // leaders spread
		from := w.load.Now()
		stalled.Store(int64(w.leader()))
		// The stall lasts longer than the time for which a store is remembered as slow.
		w.during("the leader's disk is stalled", 300, func() { w.sleep(40 * time.Second) })
		if d := w.count(from).Longest; d > 3*time.Second {
			t.Errorf("a request took %v", d)
		}
		stalled.Store(0)
		w.mend()
		w.sleep(2 * time.Second)
		n := w.leader()
		stalled.Store(int64(n))
		w.sleep(3 * time.Second)
		w.PowerLoss(n)
		stalled.Store(0)
		w.sleep(3 * time.Second)
		w.mend()
		w.during("the disks are well", 50, func() { w.sleep(5 * time.Second) })
		w.finish(100)
	})
}
