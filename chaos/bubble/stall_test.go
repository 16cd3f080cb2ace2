package bubble_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload/load"
)

// nodeFault is a fault that hits node n.
type nodeFault func(c *bubble.Cluster, n int)

func losePower(c *bubble.Cluster, n int)  { c.PowerLoss(n) }
func loseOneWay(c *bubble.Cluster, n int) { c.Net.Cut(c.Addr(n), c.Addr(n%3+1)) }

// checkStalls injects a fault into each of three nodes in turn, while transactions run on three ranges. None of
// them may fail, and no caller may go without a commit for longer than limit.
func checkStalls(t *testing.T, fault nodeFault, limit time.Duration) {
	inBubble(t, func(t *testing.T) {
		c, err := bubble.New(t.Context(), 3, options(t))
		must(t, err)
		cl, err := c.Tenant(t.Context(), "acme")
		must(t, err)
		keys := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
		for _, key := range keys[1:] {
			_, err = c.Split(t.Context(), "acme", key)
			must(t, err)
		}
		for n := 1; n <= 3; n++ {
			time.Sleep(15 * time.Second) // the leaders are spread
			for link := range 9 {        // slower commits take less real time, and the fault more often interrupts one
				c.Net.Delay(c.Addr(link/3+1), c.Addr(link%3+1), 2*time.Millisecond)
			}
			probe := load.StartTxnProbe(cl, keys)
			time.Sleep(300*time.Millisecond + time.Duration(n)*37*time.Millisecond)
			fault(c, n)
			time.Sleep(limit + time.Second)
			for i := 0; i < 100 && probe.Silence() > 200*time.Millisecond; i++ {
				time.Sleep(200 * time.Millisecond)
			}
			silence := probe.Silence()
			ops := probe.Stop()
			gaps, counts := check.Gaps(ops, check.ByKey), history.CountAll(ops)
			longest := max(silence, gaps[0].Length())
			t.Logf("node %d: longest gap %v; %v", n, longest.Round(time.Millisecond), counts)
			if longest > limit || counts.OK != counts.All() {
				t.Errorf("node %d: want no failure, and no gap above %v", n, limit)
			}
			c.Net.HealAll()
			if !c.Running(n) {
				must(t, c.Start(n))
			}
			must(t, c.WaitHealthy(t.Context(), 3))
		}
		must(t, c.Close())
	})
}

// The intents of a lost coordinator hold up transactions no longer than the loss of a leader holds up writes.
func TestTransactionsGoOnSoonAfterPowerLoss(t *testing.T) {
	checkStalls(t, losePower, 1500*time.Millisecond)
}

// The node that has lost all others still answers clients, who must not take it for a busy one.
func TestTransactionsGoOnSoonAfterIsolation(t *testing.T) {
	checkStalls(t, func(c *bubble.Cluster, n int) { c.Isolate(n, true) }, 1500*time.Millisecond)
}

// A coordinator whose messages to one node are lost is alive, and its transactions commit.
func TestTransactionsGoOnSoonAfterOneWayCut(t *testing.T) {
	checkStalls(t, loseOneWay, 1500*time.Millisecond)
}
