package placement

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// view returns the cluster view as operators see it, and its problems as one text.
func (c *cluster) view() (*internalpb.ClusterViewResponse, string) {
	c.t.Helper()
	v, err := c.driver.ClusterView(c.t.Context(), nil)
	if err != nil {
		c.t.Fatal(err)
	}
	return v, strings.Join(v.Problems, "\n")
}

// whole returns a healthy cluster of three nodes.
func whole(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t)
	for n := 2; n <= 3; n++ {
		c.join(n)
	}
	for range 15 {
		c.second(1, 2, 3)
	}
	if v, problems := c.view(); problems != "" || v.Health.LiveNodes != 3 || v.Health.UnderReplicated != 0 {
		t.Fatalf("not whole: %q, %v", problems, v.Health)
	}
	return c
}

// Three seconds after kill -9 of a node, the status said "no problems".
func TestDeadNodeIsNamedWithinThreeSeconds(t *testing.T) {
	c := whole(t)
	c.kill(2)
	for range 3 {
		c.second(1, 3)
	}
	v, problems := c.view()
	if !strings.Contains(problems, "node 2 (n2:7001) is unreachable: no heartbeat for ") {
		t.Errorf("problems %q", problems)
	}
	if !strings.Contains(problems, "2 ranges (first: 1): 1 of 3 voters are on unreachable stores") {
		t.Errorf("problems %q", problems)
	}
	if h := v.Health; h.Nodes != 3 || h.LiveNodes != 2 || h.Ranges != 2 || h.UnderReplicated != 2 || h.WithoutLeader != 0 {
		t.Errorf("health %v", h)
	}
	if membership := c.heartbeat(1).Health; membership.UnderReplicated != 2 || membership.LiveNodes != 2 {
		t.Errorf("nodes are told %v", membership)
	}
}

// After the placement driver had moved, the status said "no quorum: 0 of 3 voters are on live stores" while writes
// succeeded.
func TestNewDriverDeniesNoQuorumThatItHasNotHeardOf(t *testing.T) {
	c := whole(t)
	c.driver = active(t, c.state, c.clock, 2)
	for _, ms := range []int64{0, 500, 1000} {
		c.clock.add(ms)
		c.driver.Tick()
		v, problems := c.view()
		if strings.Contains(problems, "quorum") || v.Health.WithoutQuorum != 0 {
			t.Fatalf("after %d ms: %q, %v", ms, problems, v.Health)
		}
		if v.Health.LiveNodes != 0 || !strings.Contains(problems, "node 2 (n2:7001) has not reported") {
			t.Fatalf("after %d ms nothing is known, and it says %q, %v", ms, problems, v.Health)
		}
	}
	c.second(1, 2, 3)
	c.second(1, 2, 3)
	if v, problems := c.view(); problems != "" || v.Health.WithoutLeader != 0 {
		t.Errorf("all have reported: %q, %v", problems, v.Health)
	}
}

// After a failover of the driver, vipkv node list called live nodes unreachable until their next heartbeat.
func TestNewDriverCallsNoLiveNodeUnreachable(t *testing.T) {
	c := whole(t)
	c.kill(3)
	c.driver = active(t, c.state, c.clock, 2)
	expect := func(want string) {
		t.Helper()
		v, _ := c.view()
		var states []string
		for _, s := range v.Stores {
			states = append(states, proto.Word(s.State))
		}
		if got := strings.Join(states, " "); got != want {
			t.Fatalf("the states are %q, want %q", got, want)
		}
	}
	expect("unknown unknown unknown")
	c.second(1, 2)
	c.driver.Tick()
	expect("live live unknown")
	for range 4 {
		c.second(1, 2)
	}
	expect("live live unreachable")
}

// A lost quorum is reported as such, by the driver that saw it and by a new one, with the number of ranges.
func TestLostQuorumIsNamed(t *testing.T) {
	c := whole(t)
	c.kill(2)
	c.kill(3)
	clear(c.leader) // a leader that has lost its quorum steps down
	for round := range 2 {
		for range 5 {
			c.second(1)
		}
		v, problems := c.view()
		if h := v.Health; h.WithoutLeader != 2 || h.WithoutQuorum != 2 || h.UnderReplicated != 2 ||
			!strings.Contains(problems, "2 ranges (first: 1): no quorum: 1 of 3 voters are on live stores (no heartbeat from stores 2, 3)") {
			t.Fatalf("driver %d: %q, %v", round+1, problems, h)
		}
		c.driver = active(t, c.state, c.clock, 2)
	}
}

// A store that answers while its replica still waits for a range snapshot is not a live copy of the range.
func TestReplicaThatCatchesUpIsAProblem(t *testing.T) {
	c := whole(t)
	c.behind = 3
	c.second(1, 2, 3)
	v, problems := c.view()
	if v.Health.UnderReplicated != 2 || !strings.Contains(problems, "2 of 3 voters are live and up to date") {
		t.Errorf("%q, %v", problems, v.Health)
	}
}

func TestNewDriverCallsNoVoterDead(t *testing.T) {
	c := whole(t)
	c.driver = active(t, c.state, c.clock, 2)
	for _, heard := range [][]uint64{nil, {1}, {1, 2}} {
		c.second(heard...)
		v, problems := c.view()
		for _, r := range v.Ranges {
			problems += "\n" + r.Note
		}
		if v.Health.UnderReplicated != 0 || strings.Contains(problems, "voters") ||
			!strings.Contains(problems, "waits for the first heartbeat from store") {
			t.Errorf("heard from %v: %q, %v", heard, problems, v.Health)
		}
	}
}

func TestLostNodeHasNoStaleCounts(t *testing.T) {
	c := whole(t)
	c.join(4)
	for range 30 {
		c.second(1, 2, 3, 4)
	}
	c.driver.mu.act.member(3).replicas = 2 // as its last heartbeat said
	c.kill(3)
	for range int(DefaultConfig().LostAfter.Seconds()) + 60 {
		c.second(1, 2, 4)
	}
	v, _ := c.view()
	if s := v.Stores[2]; proto.Word(s.State) != "lost" || s.Replicas != 0 || s.Leaders != 0 {
		t.Errorf("its replicas were replaced, and the view has %v", s)
	}
}

func TestOverloadIsNoProblemAndEndsWithItsNode(t *testing.T) {
	c := whole(t)
	c.overload = map[uint64]*vipkvpb.Overload{2: {ShedPerSecond: 100}}
	c.second(1, 2, 3)
	if v, problems := c.view(); problems != "" || v.Stores[0].Overload != nil || v.Stores[1].Overload.GetShedPerSecond() != 100 {
		t.Errorf("problems %q, stores %v", problems, v.Stores)
	}
	c.kill(2)
	for range 3 {
		c.second(1, 3)
	}
	if v, _ := c.view(); v.Stores[1].Overload != nil {
		t.Errorf("a dead node is overloaded: %v", v.Stores[1])
	}
}
