package placement

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Operators returns the running operator of a range or, if id is 0, those of all ranges. It fails with NotLeader.
func (d *Driver) Operators(id proto.RangeID) (out []*vipkvpb.Operator, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return nil, notLeader()
	}
	for _, running := range a.planner.RangesWithOperator() {
		if r := a.ranges.byID[running]; r != nil && (id == 0 || id == running) {
			out = append(out, d.operatorLocked(r))
		}
	}
	return out, nil
}

// operatorLocked returns the range's operator, or nil.
func (d *Driver) operatorLocked(r *schedule.Range) *vipkvpb.Operator {
	o, ok := d.mu.act.planner.Operator(r)
	if !ok {
		return nil
	}
	return &vipkvpb.Operator{RangeId: uint64(r.ID()), Kind: string(o.Kind), Reason: o.Reason, Step: o.Step,
		Waiting: o.Waiting, RunningMs: int64(o.Ticks) * d.cfg.Tick.Milliseconds()}
}

// rangeLocked returns a range of the active driver, or a NotLeader or NotFound error.
func (d *Driver) rangeLocked(id uint64) (*schedule.Range, error) {
	if d.mu.act == nil {
		return nil, notLeader()
	}
	if r := d.mu.act.ranges.byID[proto.RangeID(id)]; r != nil {
		return r, nil
	}
	return nil, status.Errorf(codes.NotFound, "there is no range %d", id)
}

// CancelOperator ends the operator of a range, and returns it (see schedule.Planner.Cancel). It fails with NotLeader,
// and with NotFound if there is no such range or operator.
func (d *Driver) CancelOperator(id uint64) (*vipkvpb.Operator, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, err := d.rangeLocked(id)
	if err != nil {
		return nil, err
	}
	o := d.operatorLocked(r)
	if o == nil {
		return nil, status.Errorf(codes.NotFound, "range %d has no operator; it may just have ended", id)
	}
	d.mu.act.planner.Cancel(r.ID())
	return o, nil
}

// MoveReplica begins to move a voter of a range (see schedule.Planner.Move). The move is not saved, so it ends with the
// activation. It fails with NotLeader, NotFound or FailedPrecondition.
func (d *Driver) MoveReplica(req *vipkvpb.MoveReplicaRequest) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, err := d.rangeLocked(req.GetRangeId())
	if err != nil {
		return err
	}
	if err := d.mu.act.planner.Move(r, proto.StoreID(req.GetFromStore()), proto.StoreID(req.GetToStore())); err != nil {
		return status.Errorf(codes.FailedPrecondition, "range %d cannot be moved: %v", r.ID(), err)
	}
	return nil
}
