package placement

import (
	"context"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/problem"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ClusterView describes the cluster to administrators. It returns the state of every store that was not removed, and a
// list of problems. For every range it returns the change in progress, or the reason why a needed change is not made.
// The list of problems does not cover connectivity between nodes: the gateway finds such problems itself, from
// StoreStatus.Unreached and from the observations of its own node.
func (d *Driver) ClusterView(
	_ context.Context, req *internalpb.ClusterViewRequest,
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
	if req.GetRangesLimit() > 0 {
		resp.Ranges = a.rangeStatuses(a.ranges.page(req.RangesFrom, int(req.RangesLimit)))
		return resp, nil
	}
	if req.GetOnlyHeartbeats() {
		for _, m := range a.members {
			if !m.rec.GetRemoved() {
				resp.Stores = append(resp.Stores, m.status(now, &clocks))
			}
		}
		return resp, nil
	}
	votes := a.survey(&d.cfg)
	for _, m := range a.members {
		if m.rec.GetRemoved() {
			continue
		}
		s := m.status(now, &clocks)
		s.Needed = votes[m.store()].Needed
		if m.state != schedule.Live { // its last heartbeat is out of date, or there was none
			s.Replicas = a.replicasOn(m.store())
		} else {
			s.Overload, s.Scrub = m.overload, m.scrub
		}
		if m.state == schedule.Lost {
			s.Leaders = 0
		}
		resp.Stores = append(resp.Stores, s)
	}
	if !req.GetWithoutRanges() {
		resp.Ranges = a.rangeStatuses(a.ranges.ordered)
	}
	var counts schedule.Health
	resp.ProblemDetails = a.problems(&d.cfg, now, &clocks, a.ranges.ordered, &counts)
	resp.Health, resp.Problems = a.healthOf(counts), problem.Texts(resp.ProblemDetails)
	resp.ReservationShortages = a.reservationShortages()
	return resp, nil
}

func (a *activation) rangeStatuses(ranges []*schedule.Range) (statuses []*internalpb.RangeStatus) {
	for _, r := range ranges {
		statuses = append(statuses, &internalpb.RangeStatus{
			Range: &internalpb.RangeHeartbeat{
				Desc: r.Desc, Term: r.Term, Applied: r.Applied, Bytes: r.Bytes, Progress: r.Progress,
			},
			LeaderStore: uint64(r.Leader), Note: a.planner.Explain(r),
		})
	}
	return statuses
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
		CapacityBytes: m.capacity, ReserveBytes: m.reserve, LowDisk: m.lowDisk, JournalShare: m.journalShare,
		Leaving: m.rec.GetLeaving(), Unreached: m.unreached, Drained: m.rec.GetDrained(), DownForMs: m.rec.GetDownForMs(),
		Unconfirmed: m.unconfirmed, Stopping: m.stopping && m.state == schedule.Live,
	}
}

// healthOf adds the numbers of nodes, and the survival of the last survey, to the planner's counts.
func (a *activation) healthOf(counts schedule.Health) *internalpb.ClusterHealth {
	health := &internalpb.ClusterHealth{
		Ranges: counts.Ranges, WithoutLeader: counts.WithoutLeader, WithoutQuorum: counts.WithoutQuorum,
		UnderReplicated: counts.UnderReplicated, Survival: a.health.GetSurvival(),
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
