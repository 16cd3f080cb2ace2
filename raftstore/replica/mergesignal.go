package replica

import (
	"go.etcd.io/raft/v3"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The leader of the left-hand range drives a merge. At each tick it sends its RangeState.Merge as a question to the
// replicas that it still waits for. All that it needs is in that record, so any later leader continues the attempt.
//
//	phase      asks                            waits for                        then proposes
//	PREPARING  its own replicas, then those    all have BEGIN, or FREEZE, on    COMMIT; ABORT after a timeout, or if
//	           of the right-hand range         their disks                      the right-hand range cannot freeze
//	MERGED     its own replicas                all have COMMIT on their disks   END
//	ABORTED    those of the right-hand range   one says that it is not frozen   END
//
// A question also tells the leader of the right-hand range to propose FREEZE or THAW.

// mergeTimeouts is the number of election timeouts after which a leader aborts an attempt that it cannot commit.
const mergeTimeouts = 3

// mergeProgress holds what a leader has learned in one phase of an attempt.
type mergeProgress struct {
	merge     *internalpb.Merge       // the RangeState.Merge that the other fields are about
	ticks     int                     // since this leader has first seen the phase
	confirmed map[mergeMember]bool    // the replicas that have the phase on their disks
	frozen    *internalpb.MergeSignal // a confirmation from the right-hand range, or nil
	released  bool                    // the right-hand range is not frozen for the attempt, and never will be
}

// mergeMember names a replica of either range.
type mergeMember struct{ rangeID, store uint64 }

// tickMerge advances the merge in which this leader's range is the left-hand side.
func (r *replica) tickMerge() {
	m := r.stored.Merge
	if m == nil {
		r.merging = mergeProgress{}
		return
	}
	if r.merging.merge != m {
		r.merging = mergeProgress{merge: m, confirmed: map[mergeMember]bool{}}
	}
	r.merging.ticks++
	r.advanceMerge(true)
}

// advanceMerge proposes the next entry of the attempt, if it is due. If ask is true, it also sends questions.
func (r *replica) advanceMerge(ask bool) {
	p := &r.merging
	m := p.merge
	all := func(d *internalpb.Descriptor) bool {
		complete := true
		for _, member := range d.Replicas {
			if !p.confirmed[mergeMember{d.RangeId, member.StoreId}] {
				complete = false
				if ask {
					r.askAboutMerge(m, d.RangeId, member)
				}
			}
		}
		return complete
	}
	next := &internalpb.MergeCommand{Merge: m, Step: internalpb.MergeCommand_END}
	switch {
	case m.Phase == merged && all(r.stored.Desc):
	case m.Phase == aborted && (p.released || all(m.Right)): // no replica confirms this phase, so all only asks
	case m.Phase != preparing:
		return
	case p.released || p.ticks > mergeTimeouts*r.c.cfg.ElectionTicks:
		next.Step = internalpb.MergeCommand_ABORT
	case all(r.stored.Desc) && all(m.Right): // in this order, so that nothing freezes while a store is down
		next.Step = internalpb.MergeCommand_COMMIT
		next.RightBytes, next.RightPast = p.frozen.Bytes, p.frozen.Past
		next.RightOwnRetention = p.frozen.OwnRetention
	default:
		return
	}
	r.proposeMergeStep(next)
}

// proposeMergeStep proposes an entry for which no caller waits. The same entry is due until it is applied, so it is
// proposed at most once in an election timeout.
func (r *replica) proposeMergeStep(m *internalpb.MergeCommand) {
	if gproto.Equal(m, r.mergeStep) && r.ticks-r.mergeStepTick < r.c.cfg.ElectionTicks {
		return
	}
	r.mergeStep, r.mergeStepTick = m, r.ticks
	r.proposeData(0, &internalpb.Command{Kind: &internalpb.Command_Merge{Merge: m}})
}

// askAboutMerge sends a question to a replica of either range.
func (r *replica) askAboutMerge(m *internalpb.Merge, rangeID uint64, to *internalpb.Replica) {
	r.c.signal(&internalpb.RaftMessage{
		RangeId: rangeID, FromStore: uint64(r.c.cfg.Store), ToStore: to.StoreId, ToReplica: to.ReplicaId,
		Merge: &internalpb.MergeSignal{LeftRangeId: uint64(r.id), Merge: m}})
}

// signal sends a message with a MergeSignal, which may be addressed to this store.
func (c *Core) signal(m *internalpb.RaftMessage) {
	if proto.StoreID(m.ToStore) == c.cfg.Store {
		c.eff.Handoffs = append(c.eff.Handoffs, Handoff{Kind: HandoffSignal, To: proto.RangeID(m.RangeId), Signal: m})
	} else {
		c.eff.Messages = append(c.eff.Messages, m)
	}
}

// handleSignal handles a question about a merge, or the answer to one.
func (c *Core) handleSignal(m *internalpb.RaftMessage) {
	s, r := m.Merge, c.replicas[proto.RangeID(m.RangeId)]
	if s.Merge.GetRight().GetEpoch() == nil {
		return // malformed
	}
	answer := &internalpb.RaftMessage{RangeId: s.LeftRangeId, FromStore: m.ToStore, ToStore: m.FromStore,
		Merge: &internalpb.MergeSignal{LeftRangeId: s.LeftRangeId, Merge: s.Merge, FromRangeId: m.RangeId}}
	running := r != nil && r.stored.Desc != nil && r.tombstone == 0
	switch {
	case s.FromRangeId != 0:
		if running && r.leads() {
			r.noteMergeAnswer(m.FromStore, s)
		}
	case running && r.state.Quarantined && s.Merge.Phase == preparing:
		// The replica's data is in doubt, so the attempt times out.
	case m.RangeId == s.LeftRangeId:
		if running && inPhase(r.stored, s.Merge.Attempt, s.Merge.Phase) {
			c.confirm(answer)
		}
	case running:
		r.answerAsRight(answer)
	case m.ToReplica < c.readTombstone(proto.RangeID(m.RangeId)).NextReplicaId:
		// The range has changed its members since the attempt began, which a frozen range cannot do.
		answer.Merge.Released = true
		c.signal(answer)
	}
}

// confirm sends an answer once all that this store has applied is durable. Applies are not synced, and a replica that
// lost its freeze in a crash could serve again, or lack data when the merge is applied.
func (c *Core) confirm(answer *internalpb.RaftMessage) {
	step := c.logStep()
	step.Sync = true
	c.confirmations[step.Token] = append(c.confirmations[step.Token], answer)
}

// answerAsRight handles a question for the right-hand range. answer is the answer to send, if one is due.
func (r *replica) answerAsRight(answer *internalpb.RaftMessage) {
	s := answer.Merge
	frozen := isFrozenFor(r.stored, s.LeftRangeId, s.Merge.Attempt)
	own, expected := r.stored.Desc.Epoch, s.Merge.Right.Epoch
	step := &internalpb.MergeCommand{LeftRangeId: s.LeftRangeId, Merge: s.Merge}
	switch {
	case !frozen && (own.Version > expected.Version || own.Conf > expected.Conf):
		s.Released = true
		r.c.signal(answer)
	case frozen && s.Merge.Phase == preparing:
		s.Bytes, s.Past = r.stored.Bytes, r.stored.Past
		s.OwnRetention = r.stored.OwnRetention
		r.c.confirm(answer)
	case !r.leads():
	case s.Merge.Phase == aborted:
		step.Step = internalpb.MergeCommand_THAW
		r.proposeMergeStep(step)
	case s.Merge.Phase == preparing && r.mayFreeze():
		step.Step = internalpb.MergeCommand_FREEZE
		r.proposeMergeStep(step)
	}
}

// mayFreeze reports whether this leader may propose a freeze now. A range must not vanish while it has the only copies
// of a range that has split from it (I19). And it does not stop serving while a replica is too far behind to confirm.
func (r *replica) mayFreeze() bool {
	if r.awaitsRightSide() {
		r.askWhetherEstablished()
		return false
	}
	for _, p := range r.progress() {
		if p.Match < r.log.truncated.Index {
			return false
		}
	}
	return r.state.Merge == nil && r.changeID == 0 && r.node.BasicStatus().LeadTransferee == raft.None
}

// noteMergeAnswer records the answer of a replica on the given store.
func (r *replica) noteMergeAnswer(store uint64, s *internalpb.MergeSignal) {
	p := &r.merging
	if p.merge == nil || p.merge != r.stored.Merge || !inPhase(r.stored, s.Merge.Attempt, s.Merge.Phase) {
		return
	}
	if s.Released {
		p.released = true
	} else {
		p.confirmed[mergeMember{s.FromRangeId, store}] = true
		if s.FromRangeId != uint64(r.id) {
			p.frozen = s
		}
	}
	r.advanceMerge(false)
}
