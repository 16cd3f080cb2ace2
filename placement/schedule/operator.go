package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Kind names the purpose of an operator.
type Kind string

// The kinds of operators.
const (
	FinishJoint    Kind = "finish-joint"    // ends an unfinished joint configuration
	AddReplicas    Kind = "add-replicas"    // adds missing voters, or a learner as a second copy
	ReplaceReplica Kind = "replace-replica" // replaces lost voters
	RemoveReplica  Kind = "remove-replica"  // removes surplus or lost replicas
	MoveReplica    Kind = "move-replica"    // moves a replica, to balance the stores
	TransferLeader Kind = "transfer-leader" // moves a leader, to balance the stores
	DrainLeader    Kind = "drain-leader"    // moves a leader off a draining store

	RelocateReplica Kind = "relocate-replica" // moves a replica for a policy, a pool or a decommission
	SpreadReplica   Kind = "spread-replica"   // moves a replica to another failure domain
	SplitRange      Kind = "split-range"      // splits a range
)

// action is the type of a step.
type action uint8

const (
	addLearner    action = iota // add a learner on step.store
	enterJoint                  // promote step.promote; demote step.remove to learners
	leaveJoint                  // end the joint configuration with its new half
	removeLearner               // remove the replica step.remove[0]
	transfer                    // transfer leadership to the voter on step.store
	split                       // split the range at step.key; the only step of its operator
	merge                       // merge the range with step.right; the only step of its operator
)

// step is one request to the leader of a range.
type step struct {
	action  action
	store   proto.StoreID   // used by addLearner and transfer
	promote []proto.StoreID // used by enterJoint
	remove  []uint64        // replica ids; used by enterJoint and removeLearner
	key     []byte          // used by split
	pieces  uint32          // used by split in place of key: the leader cuts this many pieces of equal load

	right *internalpb.Descriptor // used by merge
}

// operator is a sequence of steps that changes the placement of one range.
type operator struct {
	rangeID   proto.RangeID
	kind      Kind
	reason    string           // why the operator began; shown in events and notes
	requested [2]proto.StoreID // the source and the target of a move that an administrator asked for
	steps     []step
	current   int // index of the current step

	// version is the range's Epoch.Version when the operator began. A split changes the range's version, which
	// cancels the operator. conf is the range's Epoch.Conf when advance last ran. If the range's conf changes although
	// no step was completed, another request has changed the replicas, which also cancels the operator.
	version, conf uint64

	beganTick    uint64
	progressTick uint64 // the tick at which the operator last made progress; see checkProgress
	matchSum     uint64 // sum of the lagging learners' match indexes; a change counts as progress
}

func newOperator(r *Range, kind Kind, reason string, steps ...step) *operator {
	return &operator{
		rangeID: r.ID(), kind: kind, reason: reason, steps: steps,
		version: r.Desc.GetEpoch().GetVersion(), conf: r.Desc.GetEpoch().GetConf(),
	}
}

// done reports whether the range's last report shows that the step has taken effect.
func (s *step) done(r *Range) bool {
	switch s.action {
	case addLearner:
		return r.replicaOn(s.store) != nil
	case enterJoint:
		return r.joint() || s.membershipReached(r)
	case leaveJoint:
		return !r.joint()
	case removeLearner:
		return r.replica(s.remove[0]) == nil
	case split, merge:
		return false // see operator.advance
	default:
		return r.Leader == s.store
	}
}

// membershipReached reports whether the range already has the membership that an enterJoint step aims for. This happens
// if the range entered and left the joint configuration between two reports. A removed voter stays as a learner
// until another operator removes it.
func (s *step) membershipReached(r *Range) bool {
	for _, store := range s.promote {
		if rep := r.replicaOn(store); rep == nil || rep.GetRole() != internalpb.ReplicaRole_VOTER {
			return false
		}
	}
	for _, id := range s.remove {
		if rep := r.replica(id); rep != nil && rep.GetRole() != internalpb.ReplicaRole_LEARNER {
			return false
		}
	}
	return true
}

// advance moves o.current past the steps that are done. finished is true if no step is left. If the operator must be
// cancelled, cancelReason says why.
func (o *operator) advance(r *Range, tick uint64) (finished bool, cancelReason string) {
	epoch := r.Desc.GetEpoch()
	if epoch.GetVersion() != o.version {
		if o.steps[0].action == split || o.steps[0].action == merge {
			return true, ""
		}
		return false, "the range was split or merged"
	}
	before := o.current
	for o.current < len(o.steps) && o.steps[o.current].done(r) {
		o.current++
		o.progressTick, o.matchSum = tick, 0
	}
	if epoch.GetConf() != o.conf && o.current == before {
		return false, "another request changed the replicas"
	}
	o.conf = epoch.GetConf()
	return o.current == len(o.steps), ""
}

// checkProgress records a change in a lagging learner's match index as progress. It then reports whether the operator
// has made no progress for too long.
func (o *operator) checkProgress(r *Range, tick uint64, cfg *Config) (timedOut bool) {
	s := &o.steps[o.current]
	limit := cfg.StepTimeoutTicks
	if s.action == enterJoint && len(s.promote) > 0 {
		limit = cfg.CatchUpTimeoutTicks
		var match uint64
		for _, store := range s.promote {
			rep := r.replicaOn(store)
			if rep != nil && !r.caughtUp(rep.GetReplicaId(), cfg.LagEntriesMax) {
				match += r.match(rep.GetReplicaId())
			}
		}
		if match != o.matchSum {
			o.matchSum, o.progressTick = match, tick
		}
	}
	return tick-o.progressTick > limit
}

// targets returns the stores on which the remaining steps add a learner, promote one, or place the leader.
func (o *operator) targets() []proto.StoreID {
	var out []proto.StoreID
	for _, s := range o.steps[o.current:] {
		if s.action == addLearner || s.action == transfer {
			out = append(out, s.store)
		}
		out = append(out, s.promote...)
	}
	return out
}

// addsTo reports whether a remaining step adds or promotes a replica on a store.
func (o *operator) addsTo(store proto.StoreID) bool {
	return slices.ContainsFunc(o.steps[o.current:], func(s step) bool {
		return s.action == addLearner && s.store == store || slices.Contains(s.promote, store)
	})
}

// request returns the current step as a request to the range's leader. If the step has to wait, req is nil and blocker
// gives the reason. If the step would remove the leader, req transfers the leadership instead, and the step follows in
// a later call.
func (o *operator) request(r *Range, v *view) (req *internalpb.AdminRangeRequest, blocker string) {
	if o.current >= len(o.steps) {
		return nil, ""
	}
	s := &o.steps[o.current]
	change := &internalpb.ChangeReplicasStep{}
	switch s.action {
	case addLearner:
		change.AddLearnerStore = uint64(s.store)
	case removeLearner:
		change.RemoveLearnerReplica = s.remove[0]
	case merge:
		return mergeRequest(r, s.right)
	case split:
		return &internalpb.AdminRangeRequest{
			RangeId: uint64(o.rangeID), Epoch: r.Desc.GetEpoch(),
			Step: &internalpb.AdminRangeRequest_Split{Split: &internalpb.SplitStep{Key: s.key, LoadPieces: s.pieces}},
		}, ""
	case transfer:
		return o.transferTo(r, r.replicaOn(s.store))
	case leaveJoint:
		change.LeaveJoint = true
		if rep := r.replicaOn(r.Leader); rep.GetRole() == internalpb.ReplicaRole_VOTER_OUTGOING {
			return o.transferTo(r, cmp.Or(v.successor(r, nil), v.drainingSuccessor(r)))
		}
	case enterJoint:
		ids, blocker := v.checkEnterJoint(r, s)
		if blocker != "" {
			return nil, blocker
		}
		if rep := r.replicaOn(r.Leader); slices.Contains(s.remove, rep.GetReplicaId()) {
			return o.transferTo(r, v.successor(r, s.remove))
		}
		change.EnterJoint = &internalpb.JointStep{PromoteReplicas: ids, RemoveReplicas: s.remove}
	}
	return &internalpb.AdminRangeRequest{
		RangeId: uint64(o.rangeID), Epoch: r.Desc.GetEpoch(),
		Step: &internalpb.AdminRangeRequest_Change{Change: change},
	}, ""
}

// transferTo returns a request to transfer the leadership to the given replica. If that replica is nil, it returns the
// reason to wait instead, as request does.
func (o *operator) transferTo(r *Range, to *internalpb.Replica) (*internalpb.AdminRangeRequest, string) {
	if to == nil {
		return nil, "no voter that is live and caught up can take the leadership"
	}
	return &internalpb.AdminRangeRequest{
		RangeId: uint64(o.rangeID), Epoch: r.Desc.GetEpoch(),
		Step: &internalpb.AdminRangeRequest_Transfer{
			Transfer: &internalpb.TransferLeaderStep{ToReplica: to.GetReplicaId()},
		},
	}, ""
}

func (s *step) String() string {
	switch s.action {
	case addLearner:
		return fmt.Sprintf("add a learner on store %d", s.store)
	case enterJoint:
		var parts []string
		if len(s.promote) > 0 {
			parts = append(parts, "promote "+storeList(s.promote))
		}
		if len(s.remove) > 0 {
			parts = append(parts, fmt.Sprintf("remove replicas %v", s.remove))
		}
		return strings.Join(parts, ", ")
	case leaveJoint:
		return "leave the joint configuration"
	case removeLearner:
		return fmt.Sprintf("remove learner %d", s.remove[0])
	case merge:
		return fmt.Sprintf("merge with range %d", s.right.GetRangeId())
	case split:
		return "split the range"
	default:
		return fmt.Sprintf("transfer leadership to store %d", s.store)
	}
}

func storeList(ids []proto.StoreID) string {
	words := make([]string, len(ids))
	for i, id := range ids {
		words[i] = fmt.Sprint(id)
	}
	if len(ids) == 1 {
		return "store " + words[0]
	}
	return "stores " + strings.Join(words, ", ")
}
