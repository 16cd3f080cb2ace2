package replica

import (
	"bytes"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/invariant"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ApplyVersion is the newest version of the rules for applying entries that this release knows. The ranges of a new
// cluster start with it. The right-hand side of a split inherits the version of the left-hand side. The constant
// stays 1, and an existing entry never changes its effect. New behaviour is a new kind of entry or a new field, which
// leaders propose only behind a gate of package version (ADR 0047).
const ApplyVersion = 1

// checkVersion returns an error if the range's state was written under newer rules than this release knows.
func checkVersion(s *internalpb.RangeState) error {
	if s.ApplyVersion > ApplyVersion {
		return fmt.Errorf("the range has apply version %d, this program knows up to %d: %w",
			s.ApplyVersion, ApplyVersion, ErrNewer)
	}
	return nil
}

// Split is a proposal to split a range.
type Split struct {
	Epoch     *internalpb.Epoch // the range's epoch when Key was chosen
	Key       []byte            // the first replicated key of the right-hand side
	Right     proto.RangeID     // a new range id, from the placement driver
	LeftBytes uint64            // the size of the left-hand side
	// Campaigner is the replica that campaigns for the right-hand side at once. 0: this replica.
	Campaigner proto.ReplicaID
	Border     internalpb.Border // the reason for the split
}

// ProposeSplit proposes a split of the range. The answer is an Outcome, as for Propose.
func (c *Core) ProposeSplit(id proto.RangeID, proposal uint64, s Split) {
	c.guard(func() {
		r, ok := c.leaderOrRefuse(id, proposal)
		if !ok || !r.mayChange(proposal, s.Epoch) {
			return
		}
		d := r.state.Desc
		if bytes.Compare(s.Key, d.Start) <= 0 || (len(d.End) > 0 && bytes.Compare(s.Key, d.End) >= 0) {
			r.refuse(proposal, Refused, "the split key is not inside the range")
			return
		}
		if InJoint(d) {
			r.refuse(proposal, QueueFull, "the range is in a joint configuration")
			return
		}
		if r.state.Merge.GetPhase() == merged { // I22
			r.refuse(proposal, QueueFull, reasonMerging)
			return
		}
		if s.Campaigner == 0 {
			s.Campaigner = r.replicaID
		}
		left, right := cloneDescriptor(d), cloneDescriptor(d)
		left.End, left.Epoch.Version = s.Key, d.Epoch.Version+1
		right.Start = s.Key
		right.Border = s.Border
		right.Epoch.Version, right.RangeId = d.Epoch.Version+1, uint64(s.Right)
		r.changeID = proposal
		r.proposeData(proposal, &internalpb.Command{
			EpochVersion: s.Epoch.Version, EvalTerm: r.currentTerm(),
			Kind: &internalpb.Command_Split{Split: &internalpb.SplitCommand{
				Left: left, Right: right, LeftBytes: s.LeftBytes, Campaigner: uint64(s.Campaigner)}}})
		if _, pending := r.proposals[proposal]; !pending {
			r.changeID = 0
		}
	})
}

// applySplit writes both sides in one batch (I3), or only the left-hand side if the replica has yielded the keys of the
// other (I20). It returns false while it waits for the core of the right-hand side (I6), or if the core has failed.
func (r *replica) applySplit(e *raftpb.Entry, cmd *internalpb.Command, s *internalpb.SplitCommand, ack *applyAck,
	o *Outcome) bool {
	d := r.state.Desc
	if v := r.checkEpochAndTerm(e, cmd); v != Applied {
		o.Verdict = v
		return true
	}
	if s.Left.Epoch.Version != d.Epoch.Version+1 || s.Left.Epoch.Conf != d.Epoch.Conf {
		o.Verdict = StaleEpoch
		return true
	}
	if dividesHeldSpan(s.Right.Start, r.state) { // otherwise the right-hand side's keys were yielded (I20)
		if ack.split = r.createRight(e, s); ack.split == nil {
			return false
		}
	}
	r.state.Desc = s.Left
	if bytes.Compare(r.state.HeldEnd, s.Left.End) >= 0 {
		r.state.HeldEnd = nil
	}
	r.state.Bytes = int64(s.LeftBytes)
	r.state.LastSplit = &internalpb.LastSplit{
		Term: e.GetTerm(), Index: e.GetIndex(), RightRangeId: s.Right.RangeId}
	o.Descriptors = []*internalpb.Descriptor{s.Left, s.Right}
	return true
}

// createRight adds the right-hand side of a split to the ApplyStep. A message from a store that applied the split
// earlier may already have created an uninitialised replica of that side. So createRight first asks that range's core
// to stop the replica and wait for its writes (I6). It returns nil while it waits for the answer, or if the core has
// failed.
func (r *replica) createRight(e *raftpb.Entry, s *internalpb.SplitCommand) *splitAck {
	me := replicaOnStore(s.Right, uint64(r.c.cfg.Store))
	if me == nil {
		invariant.Broken("range %d: a split without a replica for store %d", r.id, r.c.cfg.Store)
	}
	right := proto.RangeID(s.Right.RangeId)
	if r.preparedFor == nil {
		r.preparing = true
		r.c.eff.Handoffs = append(r.c.eff.Handoffs, Handoff{
			Kind: HandoffPrepare, To: right, From: r.id, Replica: proto.ReplicaID(me.ReplicaId)})
		return nil
	}
	skip := r.preparedFor.Skip
	fault.Sometimes("split-skips-right", skip)
	r.preparedFor = nil
	state := &internalpb.RangeState{
		Desc: s.Right, ReplicaId: me.ReplicaId, ApplyVersion: r.state.ApplyVersion,
		Bytes: r.state.Bytes - int64(s.LeftBytes), Past: r.state.Past, HeldEnd: r.state.HeldEnd,
		Quarantined:   r.state.Quarantined,
		MergedVersion: r.state.MergedVersion,
		OpenedAt:      r.state.OpenedAt,
		OwnRetention:  r.state.OwnRetention,
		Origin: &internalpb.Origin{LeftRangeId: uint64(r.id), Split: &internalpb.LastApplied{
			Term: e.GetTerm(), Index: e.GetIndex(), SenderTerm: r.currentTerm()}},
	}
	b := &r.c.eff.Apply.Batch
	if skip {
		deleteHeld(b, state)
	} else if err := writeInitial(b, state); err != nil {
		r.c.fail(err)
		return nil
	}
	return &splitAck{right: right, key: s.Right.Start, rightCreated: !skip, handoff: Handoff{
		Kind: HandoffInit, To: right, From: r.id, Replica: proto.ReplicaID(me.ReplicaId), Skip: skip,
		Campaign: s.Campaigner == me.ReplicaId}}
}

// rightPrepared handles a HandoffPrepared: it resumes the split that was waiting for it.
func (r *replica) rightPrepared(h Handoff) {
	if !r.preparing {
		return
	}
	r.preparing = false
	if r.tombstone != 0 { // the split will not be applied here: unfreeze the right-hand side
		fault.Reached("split-of-doomed")
		r.c.eff.Handoffs = append(r.c.eff.Handoffs, Handoff{
			Kind: HandoffInit, To: h.From, From: r.id, Replica: h.Replica, Skip: true})
		r.c.markDirty(r)
		return
	}
	r.preparedFor = &h
	r.runApplies()
	r.c.markDirty(r)
}

// prepareRight freezes the right-hand side of a split that another replica of this store is about to apply.
func (c *Core) prepareRight(h Handoff) {
	c.frozen[h.To] = true
	c.pendingPrepares = append(c.pendingPrepares, h)
}

// tryAnswerPrepare answers a pending HandoffPrepare once the right-hand side has no write in flight. If a message has
// created an uninitialised replica of that side, tryAnswerPrepare drops the replica, unless it is a later incarnation.
// It must be called after Ready has processed all dirty replicas.
func (c *Core) tryAnswerPrepare(h Handoff) (answered bool) {
	id := h.To
	if c.leaving[id] {
		return false
	}
	answer := Handoff{Kind: HandoffPrepared, To: h.From, From: id, Replica: h.Replica}
	if r := c.replicas[id]; r != nil {
		if len(r.logWrites) > 0 || r.node.HasReady() {
			fault.Reached("split-waits-for-right")
			return false
		}
		if r.initialised() {
			invariant.Broken("range %d has state before the split that creates it", id)
		}
		if r.replicaID > h.Replica {
			answer.Skip = true // the replica was removed and added again, and waits for a range snapshot
		} else {
			if r.snapshot != nil {
				c.eff.Dropped = append(c.eff.Dropped, r.snapshot.id)
				c.cfg.Spans.Release(id)
				r.snapshot = nil
			}
			c.drop(r)
		}
	}
	t := c.readTombstone(id)
	answer.Skip = answer.Skip || uint64(h.Replica) < t.NextReplicaId
	c.eff.Handoffs = append(c.eff.Handoffs, answer)
	return true
}

// initRight starts the right-hand side of an applied split and delivers the messages that waited for it. If the split
// has skipped the right-hand side, initRight only unfreezes the range. If the core then has no replica of the range,
// initRight publishes a Status with Removed set, because tryAnswerPrepare may have dropped a replica whose Status is
// still published.
func (c *Core) initRight(h Handoff) {
	early := c.early[h.To]
	delete(c.frozen, h.To)
	delete(c.early, h.To)
	if !h.Skip {
		r, err := c.load(h.To, 0)
		if err != nil {
			c.fail(fmt.Errorf("start range %d after its split: %w", h.To, err))
			return
		}
		if h.Campaign && !fault.Buggify("no-campaign") {
			r.campaign()
		}
	} else if c.replicas[h.To] == nil {
		c.eff.Statuses = append(c.eff.Statuses, Status{Range: h.To, Removed: true})
	}
	for _, m := range early {
		c.message(m)
	}
}
