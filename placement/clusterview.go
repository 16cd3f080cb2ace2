package placement

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ClusterView describes the cluster to administrators. It returns the state of every store that was not removed, and a
// list of problems. For every range it returns the change in progress, or the reason why a needed change is not made.
// The list of problems does not cover connectivity between nodes: the gateway finds such problems itself, from
// StoreStatus.Unreached and from the observations of its own node.
func (d *Driver) ClusterView(
	_ context.Context, _ *internalpb.ClusterViewRequest,
) (*internalpb.ClusterViewResponse, error) {
	clocks := d.clocks()
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return nil, notLeader()
	}
	now := d.cfg.NowMs()
	resp := &internalpb.ClusterViewResponse{
		ClusterId: d.cfg.ClusterID, DriverNode: uint64(d.cfg.NodeID),
	}
	dependentRanges := a.planner.QuorumDependents(a.ranges.ordered)
	for _, m := range a.members {
		if m.rec.GetRemoved() {
			continue
		}
		s := m.status(now, &clocks)
		s.Needed = dependentRanges[m.store()]
		if m.state != schedule.Live { // its last heartbeat is out of date, or there was none
			s.Replicas = a.replicasOn(m.store())
		}
		if m.state == schedule.Lost {
			s.Leaders = 0
		}
		resp.Stores = append(resp.Stores, s)
		for _, p := range []string{m.problem(now), clocks.problemOf(m.node())} {
			if p != "" {
				resp.Problems = append(resp.Problems,
					fmt.Sprintf("node %d (%s) %s", m.node(), m.rec.GetNode().GetPeerAddress(), p))
			}
		}
	}
	if p := clocks.problem(); p != "" {
		resp.Problems = append(resp.Problems, p)
	}
	for _, r := range a.ranges.ordered {
		resp.Ranges = append(resp.Ranges, &internalpb.RangeStatus{
			Range: &internalpb.RangeHeartbeat{
				Desc: r.Desc, Term: r.Term, Applied: r.Applied, Bytes: r.Bytes, Progress: r.Progress,
			},
			LeaderStore: uint64(r.Leader), Note: a.planner.Explain(r),
		})
	}
	resp.Problems = append(resp.Problems, a.policyProblems(&d.cfg)...)
	health, problems := a.assess()
	resp.Health, resp.Problems = health, append(resp.Problems, problems...)
	return resp, nil
}

// replicasOn returns the number of ranges whose descriptor lists a replica on the store.
func (a *activation) replicasOn(store proto.StoreID) (n uint32) {
	for _, r := range a.ranges.ordered {
		for _, rep := range r.Desc.GetReplicas() {
			if proto.StoreID(rep.GetStoreId()) == store {
				n++
			}
		}
	}
	return n
}

func (m *member) status(now int64, clocks *clocks) *internalpb.StoreStatus {
	return &internalpb.StoreStatus{
		Store: &internalpb.StoreInfo{
			StoreId: uint64(m.store()), NodeId: uint64(m.node()), BootEpoch: m.bootEpoch,
		},
		Node: m.rec.GetNode(), State: m.nodeState(), LastHeartbeatMsAgo: max(0, now-m.lastHeartbeatMs),
		Replicas: m.replicas, Leaders: uint32(len(m.ledRanges)),
		UsedBytes: m.used, AvailableBytes: m.available, ClockOffsetMs: clocks.offsets[m.node()],
		CapacityBytes: m.capacity, ReserveBytes: m.reserve, LowDisk: m.lowDisk,
		Leaving: m.rec.GetLeaving(), Unreached: m.unreached, Drained: m.rec.GetDrained(), DownForMs: m.rec.GetDownForMs(),
	}
}

// problem describes a member's problem as the rest of a sentence that begins with the node's name. It returns "" if the
// member has no problem.
func (m *member) problem(now int64) string {
	silentSeconds := max(0, now-m.lastHeartbeatMs) / 1000
	switch {
	case m.state == schedule.Live && m.slowDisk:
		return "leads no ranges for now: writes to its disk hung"
	case m.state == schedule.Live && m.lowDisk:
		return fmt.Sprintf("takes no new data: %d MiB of its disk are free, "+
			"%d MiB are needed", m.available>>20, m.reserve>>20)
	case m.state == schedule.Live && m.wantsDrain:
		return "is stopping"
	case m.state == schedule.Live && m.rec.GetDrained():
		return fmt.Sprintf("is drained: it leads no ranges until vipkv node undrain %d", m.node())
	case m.state == schedule.Live:
		return ""
	case m.awaited:
		return "has not reported to the placement driver yet"
	}
	text := fmt.Sprintf("is %s: no heartbeat for %d s", m.state, silentSeconds)
	if m.rec.GetLeaving() {
		return text + fmt.Sprintf("; it is decommissioned, so run vipkv node remove %d", m.node())
	}
	if ms := m.rec.GetDownForMs(); ms > 0 && m.state != schedule.Lost {
		text += fmt.Sprintf("; its replicas are not replaced before %v",
			time.Duration(ms)*time.Millisecond)
	}
	return text
}

// assess returns the health of the cluster, and the problems of its ranges. Ranges with the same problem are summarised
// in one text. The texts are ordered by the smallest range id that has each problem.
func (a *activation) assess() (health *internalpb.ClusterHealth, problems []string) {
	var counts schedule.Health
	var order []string
	count, first := map[string]int{}, map[string]proto.RangeID{}
	for _, r := range a.ranges.ordered {
		text := a.planner.Assess(r, &counts)
		if text == "" {
			continue
		}
		if count[text] == 0 {
			order, first[text] = append(order, text), r.ID()
		}
		count[text]++
	}
	for _, text := range order {
		problem := fmt.Sprintf("range %d: %s", first[text], text)
		if n := count[text]; n > 1 {
			problem = fmt.Sprintf("%d ranges (first: %d): %s", n, first[text], text)
		}
		problems = append(problems, problem)
	}
	return a.healthOf(counts), problems
}

// healthOf adds the numbers of nodes to the planner's counts.
func (a *activation) healthOf(counts schedule.Health) *internalpb.ClusterHealth {
	health := &internalpb.ClusterHealth{
		Ranges: counts.Ranges, WithoutLeader: counts.WithoutLeader, WithoutQuorum: counts.WithoutQuorum,
		UnderReplicated: counts.UnderReplicated,
	}
	for _, m := range a.members {
		if m.rec.GetRemoved() {
			continue
		}
		health.Nodes++
		if m.state == schedule.Live {
			health.LiveNodes++
		}
	}
	return health
}

// nodeState returns the state that administrators see. While a store's first heartbeat is still awaited, the planner
// treats the store as unreachable. Administrators see it as unknown instead, because it may be live.
func (m *member) nodeState() vipkvpb.NodeState {
	switch {
	case m.state == schedule.Live:
		return vipkvpb.NodeState_NODE_STATE_LIVE
	case m.state == schedule.Lost:
		return vipkvpb.NodeState_NODE_STATE_LOST
	case m.awaited:
		return vipkvpb.NodeState_NODE_STATE_UNKNOWN
	}
	return vipkvpb.NodeState_NODE_STATE_UNREACHABLE
}
