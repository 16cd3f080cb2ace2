package replica

import (
	"bytes"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/safepoint"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file has the log entries of a merge (I21). mergesignal.go decides when they are proposed, and absorb.go removes
// the right-hand replica.
//
//	left:   BEGIN ----------+--> COMMIT -------------> END
//	                        +--> ABORT ----------+---> END
//	right:         FREEZE                  THAW -+
//
// Each entry checks all its conditions when it is applied. So an entry may be proposed twice, or by a stale leader.

const (
	preparing = internalpb.Merge_PREPARING
	merged    = internalpb.Merge_MERGED
	aborted   = internalpb.Merge_ABORTED
)

// Merge is a proposal to merge a range with its right-hand neighbour.
type Merge struct {
	Epoch *internalpb.Epoch      // the range's epoch when the merge was decided
	Right *internalpb.Descriptor // the neighbour at that time; the attempt aborts if it has changed
	// SafePointMax is the highest safe point that all keys of both ranges allow. The merged range has the greater of the
	// two safe points, so the attempt aborts if that would raise one of them above SafePointMax.
	SafePointMax proto.Timestamp
	// ByTenant lets each tenant keep its safe point. SafePointMax then concerns only a tenant with keys in both ranges.
	// It needs the gate version.Lifecycle.
	ByTenant bool
}

// ProposeMerge proposes to begin an attempt to merge. The answer is an Outcome, as for Propose. Applied means that the
// attempt has begun. The leaders of the range then carry it on by themselves, and Status.Merge shows its phase.
func (c *Core) ProposeMerge(id proto.RangeID, proposal uint64, m Merge) {
	c.guard(func() {
		r, ok := c.leaderOrRefuse(id, proposal)
		if !ok || !r.mayChange(proposal, m.Epoch) {
			return
		}
		if why := WhyNotMergeable(r.state.Desc, m.Right); why != "" {
			r.refuse(proposal, Refused, why)
			return
		}
		if r.state.Merge != nil {
			r.refuse(proposal, QueueFull, reasonMerging)
			return
		}
		r.proposeMergeChange(proposal, &internalpb.MergeCommand{Step: internalpb.MergeCommand_BEGIN,
			Merge: &internalpb.Merge{Right: m.Right, SafePointMax: uint64(m.SafePointMax), ByTenant: m.ByTenant}})
	})
}

// ProposeBorder proposes to change the reason for which the range begins at its first key. The answer is an Outcome, as
// for Propose. The change raises the range's version, so an attempt to merge that does not know of it aborts.
func (c *Core) ProposeBorder(id proto.RangeID, proposal uint64, epoch *internalpb.Epoch, b internalpb.Border) {
	c.guard(func() {
		if r, ok := c.leaderOrRefuse(id, proposal); ok && r.mayChange(proposal, epoch) {
			r.proposeMergeChange(proposal, &internalpb.MergeCommand{Step: internalpb.MergeCommand_BORDER, Border: b})
		}
	})
}

// proposeMergeChange proposes a command as the range's one change in flight.
func (r *replica) proposeMergeChange(proposal uint64, m *internalpb.MergeCommand) {
	m.ExpectConf, r.changeID = r.state.Desc.Epoch.Conf, proposal
	r.proposeData(proposal, &internalpb.Command{EpochVersion: r.state.Desc.Epoch.Version,
		EvalTerm: r.currentTerm(), Kind: &internalpb.Command_Merge{Merge: m}})
	if _, pending := r.proposals[proposal]; !pending {
		r.changeID = 0
	}
}

const reasonMerging = "the range takes part in a merge that has not ended"

// WhyNotMergeable returns why two descriptors rule out a merge, or "".
func WhyNotMergeable(left, right *internalpb.Descriptor) string {
	// On two stores, the second replica stays a learner (ADR 0006). It confirms each phase as a voter does.
	changing := func(d *internalpb.Descriptor) bool {
		return slices.ContainsFunc(d.Replicas, func(p *internalpb.Replica) bool {
			return p.Role != internalpb.ReplicaRole_VOTER && (p.Role != internalpb.ReplicaRole_LEARNER || len(d.Replicas) != 2)
		})
	}
	onlyLeft := func(p *internalpb.Replica) bool { return replicaOnStore(right, p.StoreId) == nil }
	switch {
	case left.RangeId == uint64(proto.SystemRange):
		return "the system range never merges"
	case right.GetEpoch() == nil || len(left.End) == 0 || !bytes.Equal(left.End, right.Start):
		return "the ranges are not neighbours"
	case changing(left) || changing(right):
		return "a replica is being added or removed"
	case len(left.Replicas) != len(right.Replicas) || slices.ContainsFunc(left.Replicas, onlyLeft):
		return "the ranges are not on the same stores"
	}
	return ""
}

// inPhase reports whether the left-hand range with the state s is in this phase of this attempt.
func inPhase(s *internalpb.RangeState, attempt uint64, phase internalpb.Merge_Phase) bool {
	return s.Merge != nil && s.Merge.Attempt == attempt && s.Merge.Phase == phase
}

// isFrozenFor reports whether the range with the state s is frozen for this attempt of the range left.
func isFrozenFor(s *internalpb.RangeState, left, attempt uint64) bool {
	return s.Freeze != nil && s.Freeze.LeftRangeId == left && s.Freeze.Attempt == attempt
}

// isPinned reports whether a merge forbids all other changes of the range's descriptor.
func isPinned(s *internalpb.RangeState) bool {
	return s.Freeze != nil || s.Merge.GetPhase() == preparing
}

// applyMerge applies one entry of a merge. It returns false if the entry has to wait for the right-hand replica's core,
// or if the core has failed.
func (r *replica) applyMerge(
	e *raftpb.Entry, cmd *internalpb.Command, m *internalpb.MergeCommand, ack *applyAck, o *Outcome,
) bool {
	attempt := m.Merge.GetAttempt()
	switch m.Step {
	case internalpb.MergeCommand_BEGIN, internalpb.MergeCommand_BORDER:
		o.Verdict = r.applyMergeChange(e, cmd, m)
		o.Descriptors = []*internalpb.Descriptor{r.state.Desc}
	case internalpb.MergeCommand_FREEZE:
		if r.state.Merge == nil && r.state.Freeze == nil && gproto.Equal(r.state.Desc, m.Merge.Right) {
			r.raiseVersion()
			r.state.Freeze = &internalpb.Freeze{LeftRangeId: m.LeftRangeId, Attempt: attempt}
		}
	case internalpb.MergeCommand_THAW:
		// A range that has not frozen raises its version too, so that it cannot freeze for this attempt later.
		mayFreeze := r.state.Freeze == nil && gproto.Equal(r.state.Desc.Epoch, m.Merge.Right.Epoch)
		if mayFreeze || isFrozenFor(r.state, m.LeftRangeId, attempt) {
			r.raiseVersion()
			r.state.Freeze = nil
		}
	case internalpb.MergeCommand_COMMIT:
		if inPhase(r.state, attempt, preparing) {
			return r.applyCommit(m, ack)
		}
	case internalpb.MergeCommand_ABORT:
		if inPhase(r.state, attempt, preparing) {
			r.enterPhase(aborted)
		}
	case internalpb.MergeCommand_END:
		if inPhase(r.state, attempt, m.Merge.Phase) {
			r.state.Merge = nil
		}
	default:
		r.c.fail(fmt.Errorf("range %d: entry %d has an unknown step of a merge: %w", r.id, e.GetIndex(), ErrNewer))
		return false
	}
	return true
}

// applyMergeChange applies an entry of proposeMergeChange.
func (r *replica) applyMergeChange(e *raftpb.Entry, cmd *internalpb.Command, m *internalpb.MergeCommand) Verdict {
	if v := r.checkEpochAndTerm(e, cmd); v != Applied {
		return v
	}
	if m.ExpectConf != r.state.Desc.Epoch.Conf {
		return StaleEpoch
	}
	if m.Step == internalpb.MergeCommand_BORDER {
		r.raiseVersion()
		r.state.Desc.Border = m.Border
		return Applied
	}
	r.state.Merge = &internalpb.Merge{Attempt: e.GetIndex(), Phase: preparing, Right: m.Merge.Right,
		SafePointMax: m.Merge.SafePointMax, ByTenant: m.Merge.ByTenant}
	return Applied
}

// raiseVersion replaces the descriptor by a copy with the next version.
func (r *replica) raiseVersion() {
	r.state.Desc = cloneDescriptor(r.state.Desc)
	r.state.Desc.Epoch.Version++
}

func (r *replica) enterPhase(phase internalpb.Merge_Phase) {
	fault.Sometimes("merge-aborted", phase == aborted)
	r.state.Merge = gproto.CloneOf(r.state.Merge)
	r.state.Merge.Phase = phase
}

// applyCommit widens the range, and removes the right-hand replica in the same batch (I3). Its result is as for
// applyMerge.
func (r *replica) applyCommit(m *internalpb.MergeCommand, ack *applyAck) bool {
	past, ok := safepoint.Merge(r.state, r.state.Merge, m.RightPast)
	if !ok {
		r.enterPhase(aborted)
		return true
	}
	if !r.retireRight() {
		return false
	}
	if ack.absorbed = r.absorbRight(); ack.absorbed == 0 {
		return false
	}
	right, d := r.state.Merge.Right, cloneDescriptor(r.state.Desc)
	frozenVersion := right.Epoch.Version + 1
	d.End, d.Epoch.Version = right.End, max(d.Epoch.Version, frozenVersion)+1
	r.state.Desc, r.state.MergedVersion = d, d.Epoch.Version
	r.state.Bytes += m.RightBytes
	r.state.Past = past
	r.state.OwnRetention = min(r.state.OwnRetention, m.RightOwnRetention)
	r.state.LastSplit = nil // the leader has found the right-hand side established (I19)
	r.enterPhase(merged)
	return true
}
