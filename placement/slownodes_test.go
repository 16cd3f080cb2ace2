package placement

import (
	"maps"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/problem"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// pacedCluster returns a cluster whose ranges are on the stores 1 to 3.
func pacedCluster(t *testing.T) *cluster {
	c := newCluster(t)
	c.join(2)
	c.join(3)
	c.runAt(20, 0.1, 0, 0, 0)
	return c
}

// runAt lets time pass, while each store that is not dead reports its delay.
func (c *cluster) runAt(seconds int, cpusUsed float64, delaysMs ...int64) {
	c.pace = map[uint64]*internalpb.Pace{}
	for i, ms := range delaysMs {
		if store := uint64(i + 1); !c.dead[store] {
			c.pace[store] = &internalpb.Pace{DelayUs: ms * 1000, Cpus: 2, CpusUsed: cpusUsed}
		}
	}
	for range seconds {
		c.second(slices.Sorted(maps.Keys(c.pace))...)
	}
}

func (c *cluster) expectSlow(want ...uint64) {
	c.t.Helper()
	view, err := c.driver.ClusterView(c.t.Context(), nil)
	var got []uint64
	for _, p := range view.GetProblemDetails() {
		if p.Kind == string(problem.NodeSlow) {
			got = append(got, p.NodeId)
		}
	}
	if err != nil || !slices.Equal(got, want) {
		c.t.Fatalf("the slow nodes are %v, want %v: %v", got, want, err)
	}
	for id, leader := range c.leader {
		if slices.Contains(want, leader) {
			c.t.Fatalf("the slow store %d leads range %d", leader, id)
		}
	}
}

func TestSlowNodeLeadsNothingForLongerAfterEachRelapse(t *testing.T) {
	c := pacedCluster(t)
	for _, hold := range []int{60, 120, 240} {
		c.runAt(4, 0.1, 80, 1, 1)
		c.expectSlow(1)
		c.runAt(hold-5, 0.1, 1, 1, 1)
		c.expectSlow(1)
		c.runAt(10, 0.1, 1, 1, 1)
		c.expectSlow()
	}
}

func TestNothingMovesUnlessAMinorityIsStarved(t *testing.T) {
	c := pacedCluster(t)
	before := maps.Clone(c.leader)
	c.runAt(10, 0.1, 90, 80, 70)
	c.runAt(10, 0.1, 90, 80, 0)
	c.runAt(10, 0.1, 15, 0, 0)
	c.runAt(10, 1.9, 80, 0, 0) // busy
	if c.expectSlow(); !maps.Equal(before, c.leader) {
		t.Errorf("the leaders have moved from %v to %v", before, c.leader)
	}
}

func TestRecoveredNodeLeadsWhenAnotherIsSlow(t *testing.T) {
	c := pacedCluster(t)
	c.runAt(5, 0.1, 80, 0, 0)
	c.runAt(5, 0.1, 0, 80, 0)
	c.expectSlow(2)
}

func TestRestartedNodeIsJudgedAfresh(t *testing.T) {
	c := pacedCluster(t)
	c.runAt(5, 0.1, 80, 0, 0)
	c.driver.mu.act.member(1).bootEpoch--
	c.runAt(5, 0.1, 0, 0, 0)
	c.expectSlow()
}

func TestRepairUsesASlowNodeIfThereIsNoOther(t *testing.T) {
	c := pacedCluster(t)
	c.join(4)
	for id := range c.leader {
		c.leader[id] = 1
	}
	c.runAt(3, 0.1, 0, 0, 0, 80)
	c.dead[3] = true
	c.runAt(int(c.driver.cfg.LostAfter.Seconds())+30, 0.1, 0, 0, 0, 80)
	c.expectSlow(4)
	if n := c.driver.mu.act.replicasOn(proto.StoreID(4)); int(n) != len(c.ranges) {
		t.Errorf("the slow store has %d of %d ranges", n, len(c.ranges))
	}
}
