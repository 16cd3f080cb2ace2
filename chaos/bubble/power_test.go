package bubble_test

import (
	"testing"
	"time"
)

// The leader loses power under load, repeatedly, and comes back with the synced data only.
func TestPowerLossOfLeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		w.sleep(2 * time.Second)
		for range 4 {
			n := w.leader()
			w.during("power loss of the leader", 10, func() {
				w.PowerLoss(n)
				w.sleep(8 * time.Second)
			})
			w.mend()
			w.sleep(3 * time.Second)
		}
		w.finish(300)
	})
}

// All nodes lose power at the same moment, while writes are in flight, and right after splits or a merge.
func TestPowerLossOfAll(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, changingWorkers(t))
		for _, change := range []func(){func() {}, func() { w.split(4) }, w.mergeLast, w.mergeLast} {
			w.sleep(5 * time.Second)
			change()
			w.PowerLoss(1, 2, 3)
			w.sleep(time.Second)
			w.mend()
		}
		w.sleep(3 * time.Second)
		w.finish(200)
	})
}

// A node loses power and is back at once, before the others have noticed.
func TestPowerBlink(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		for i := range 9 {
			w.sleep(2 * time.Second)
			n := i%3 + 1
			w.PowerLoss(n)
			must(t, w.Start(n))
		}
		w.mend()
		w.finish(80)
	})
}

// The nodes are restarted one after the other. A node hands over the leadership of its ranges before it stops: no
// request may fail, have an unknown outcome, or wait long, even while the node is down.
func TestRollingRestart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		w.sleep(4 * time.Second)
		w.split(6)
		w.sleep(4 * time.Second) // leaders spread
		for n := 1; n <= 3; n++ {
			from := w.load.Now()
			w.during("a node stops and starts", 1, func() {
				must(t, w.Stop(n))
				w.sleep(7 * time.Second) // longer than the cluster takes a silent node for live
				w.mend()
				w.sleep(2 * time.Second)
			})
			if d := w.count(from).Longest; d > 700*time.Millisecond {
				t.Errorf("a request took %v", d)
			}
		}
		if c := w.count(0); c.Failed+c.Unknown > 0 {
			t.Errorf("%d operations failed, of %d the outcome is unknown", c.Failed, c.Unknown)
		}
		w.finish(300)
	})
}
