package placement

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Decommission begins to move all replicas off a node and keeps it empty, or cancels that. It returns once the node's
// record is saved. It fails with FailedPrecondition, and changes nothing, if a replica has no other place, or if
// reservations need the node. Its other errors are those of Drain, and a *version.ClosedError.
func (d *Driver) Decommission(ctx context.Context, req *vipkvpb.DecommissionNodeRequest) error {
	text := "decommissioned by an administrator: its replicas move away"
	if req.GetCancel() {
		text = "no longer decommissioned"
	}
	if err := d.ReadReservations(ctx); err != nil {
		return err
	}
	return d.changeNode(ctx, "decommission", text, req.GetNodeId(), func(a *activation, rec *internalpb.NodeRecord) error {
		if err := a.gates().Require(version.Placement, "decommissioning a node"); err != nil {
			return err
		}
		if !req.GetCancel() && !rec.Leaving {
			if a.awaitsMembers() {
				return rpcerr.Throttled("not all nodes have reported to the placement driver yet", awaitedPause)
			}
			if why := a.planner.Stranded(a.plannerInput(nil), proto.StoreID(rec.StoreId)); why != "" {
				return status.Errorf(codes.FailedPrecondition,
					"the replicas of node %d have no other place: %s; add a node first", req.GetNodeId(), why)
			}
			if err := a.checkReservationsWithout(a.member(proto.StoreID(rec.StoreId))); err != nil {
				return err
			}
		}
		rec.Leaving = !req.GetCancel()
		return nil
	})
}

// awaitsMembers reports whether a member that may be live has not reported to this activation yet.
func (a *activation) awaitsMembers() bool {
	return slices.ContainsFunc(a.members, func(m *member) bool { return m.awaited && !m.rec.GetRemoved() })
}

// MarkDead makes a silent node lost at once. Its next heartbeat ends that. It fails with FailedPrecondition if the node
// is live, and otherwise like Decommission.
func (d *Driver) MarkDead(ctx context.Context, node uint64) error {
	return d.changeNode(ctx, "give up", "declared dead by an administrator", node, func(a *activation, rec *internalpb.NodeRecord) error {
		switch m := a.member(proto.StoreID(rec.StoreId)); {
		case m.awaited:
			return rpcerr.Throttled(fmt.Sprintf("node %d has not reported to the placement driver yet", node), awaitedPause)
		case m.state == schedule.Live:
			return status.Errorf(codes.FailedPrecondition, "node %d is running, or was a moment ago: "+
				"to move the replicas off a running node, use vipkv node decommission", node)
		}
		rec.Dead = true
		return a.gates().Require(version.Placement, "declaring a node dead")
	})
}

// revive ends the effect of MarkDead, because the member has sent a heartbeat.
func (a *activation) revive(m *member) {
	if m.rec.GetDead() {
		m.rec = gproto.CloneOf(m.rec)
		m.rec.Dead = false
		a.dirtyNodes[m.node()] = m.rec
	}
}

// DecommissionOf returns the progress of emptying a node. It fails with NotLeader, and with InvalidArgument if the node
// is not a member.
func (d *Driver) DecommissionOf(node uint64) (*vipkvpb.Decommission, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return nil, notLeader()
	}
	m, err := a.currentMember(node)
	if err != nil {
		return nil, err
	}
	out := &vipkvpb.Decommission{Active: m.rec.GetLeaving(), Missing: a.planner.Stranded(a.plannerInput(nil), m.store())}
	for _, id := range a.rangesOn(m.store()) {
		r := a.ranges.byID[id]
		out.Replicas, out.Bytes = out.Replicas+1, out.Bytes+r.Bytes
		if note := a.planner.Explain(r); out.Note == "" && note != "" {
			out.Note = fmt.Sprintf("range %d: %s", id, note)
		}
	}
	switch {
	case out.Replicas > 0:
	case !a.ranges.allReported() || m.awaited:
		out.Note = "not every range and node has reported to the placement driver yet"
	case m.state == schedule.Live && m.replicas > 0:
		out.Replicas, out.Note = m.replicas, "the node is deleting its copies"
	default:
		out.Done = out.Active
	}
	return out, nil
}
