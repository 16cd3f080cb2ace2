package replica

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/codec"
	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Propose proposes a write command to the range's Raft group. The caller chooses a unique, nonzero proposal id, and
// receives the result as an Outcome with that id. Propose sets the proposal id and the store in cmd.
func (c *Core) Propose(id proto.RangeID, proposal uint64, cmd *internalpb.Command) {
	c.guard(func() {
		switch r, ok := c.leaderOrRefuse(id, proposal); {
		case !ok: // the proposal was refused
		case cmd.EvalTerm != r.currentTerm():
			r.refuse(proposal, NotLeader, "")
		case cmd.EpochVersion != r.state.Desc.Epoch.Version:
			r.refuse(proposal, StaleEpoch, "")
		default:
			r.proposeData(proposal, cmd)
		}
	})
}

// leaderOrRefuse returns the range's replica if it leads the range. Otherwise it refuses the proposal with NotLeader.
func (c *Core) leaderOrRefuse(id proto.RangeID, proposal uint64) (*replica, bool) {
	r := c.replicas[id]
	if r == nil {
		c.eff.Outcomes = append(c.eff.Outcomes, Outcome{Range: id, Proposal: proposal, Verdict: NotLeader})
		return nil, false
	}
	if !r.leads() || r.state.Quarantined || r.cutOff || r.tombstone != 0 {
		r.refuse(proposal, NotLeader, "")
		return nil, false
	}
	return r, true
}

// refuse answers a proposal with a verdict other than Applied. It ignores the id 0, which marks the replica's own
// proposals (log truncations), because no caller waits for them.
func (r *replica) refuse(proposal uint64, v Verdict, reason string) {
	if proposal == 0 {
		return
	}
	o := Outcome{Range: r.id, Proposal: proposal, Verdict: v, Leader: r.leaderHint(), Reason: reason}
	if v == StaleEpoch && r.state.Desc != nil {
		o.Descriptors = []*internalpb.Descriptor{r.state.Desc}
	}
	r.c.eff.Outcomes = append(r.c.eff.Outcomes, o)
}

// proposeData proposes a command as a normal entry, as opposed to a membership change.
func (r *replica) proposeData(proposal uint64, cmd *internalpb.Command) {
	// A leader that is leaving the range proposes nothing after the entry that ends the joint configuration. Further
	// entries could make its log longer than those of the new voters. It would then refuse them its vote, which they
	// may need to elect a leader.
	if r.changeID != 0 && r.changeID != proposal &&
		replicaByID(r.state.Desc, uint64(r.replicaID)).GetRole() == internalpb.ReplicaRole_VOTER_OUTGOING {
		r.refuse(proposal, QueueFull, "the leader is leaving the range")
		return
	}
	data, ok := r.admit(proposal, cmd)
	if !ok {
		return
	}
	r.trackProposal(proposal, len(data), r.node.Propose(data))
}

// admit encodes the command if the queues have room, and refuses the proposal otherwise. It always admits log
// truncations. It also always admits a change of the descriptor, so that a range with full queues can still be split or
// moved; a range has at most one such change in flight.
func (r *replica) admit(proposal uint64, cmd *internalpb.Command) ([]byte, bool) {
	cmd.ProposalId, cmd.ProposerStore = proposal, uint64(r.c.cfg.Store)
	data, err := codec.Marshal(cmd)
	if err != nil {
		r.refuse(proposal, Refused, err.Error())
		return nil, false
	}
	cfg := &r.c.cfg
	switch {
	case proposal == 0, proposal == r.changeID:
	case fault.Buggify("queue-seems-full"):
		r.refuse(proposal, QueueFull, fmt.Sprintf("range %d: refused by fault injection", r.id))
		return nil, false
	case len(r.proposals) >= cfg.QueueCountMax, r.queueBytes+len(data) > cfg.QueueBytesMax:
		r.refuse(proposal, QueueFull, fmt.Sprintf("range %d has too many writes waiting", r.id))
		return nil, false
	case int(cfg.QueueBytes.Add(0))+len(data) > cfg.StoreQueueBytesMax:
		r.refuse(proposal, QueueFull, fmt.Sprintf("store %d has too many writes waiting", cfg.Store))
		return nil, false
	}
	return data, true
}

// trackProposal handles the result of passing a proposal to raft. It tracks the proposal if err is nil, and refuses it
// otherwise.
func (r *replica) trackProposal(proposal uint64, size int, err error) {
	r.c.markDirty(r)
	switch {
	case errors.Is(err, raft.ErrProposalDropped) && r.node.BasicStatus().LeadTransferee != raft.None:
		fault.Reached("proposal-in-transfer")
		r.refuse(proposal, QueueFull, "the leader is being transferred")
	case errors.Is(err, raft.ErrProposalDropped) && r.node.BasicStatus().RaftState == raft.StateLeader:
		r.refuse(proposal, QueueFull, fmt.Sprintf("range %d has too many uncommitted writes", r.id))
	case err != nil:
		r.refuse(proposal, NotLeader, "")
	case proposal != 0:
		r.proposals[proposal] = size
		r.addQueueBytes(size)
	}
}

// addQueueBytes changes the size of the unapplied proposals of the replica, its core and its store.
func (r *replica) addQueueBytes(delta int) {
	r.queueBytes += delta
	r.c.queueBytes += delta
	r.c.cfg.QueueBytes.Add(int64(delta))
}

// forgetProposal removes a proposal that has its outcome.
func (r *replica) forgetProposal(proposal uint64, size int) {
	delete(r.proposals, proposal)
	r.addQueueBytes(-size)
	if r.changeID == proposal {
		r.changeID = 0
	}
}

// failProposals answers all pending proposals with Unknown. Leadership is lost, so this replica cannot tell whether
// their entries will be committed.
func (r *replica) failProposals() {
	ids := make([]uint64, 0, len(r.proposals))
	for id := range r.proposals {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		fault.Reached("proposal-unknown")
		r.refuse(id, Unknown, "the range's leader changed")
		r.forgetProposal(id, r.proposals[id])
	}
	r.changeID = 0
}

// ProposeChange proposes one step of a membership change. The answer is an Outcome, as for Propose. If another change
// of the descriptor is in flight, the verdict is QueueFull.
func (c *Core) ProposeChange(id proto.RangeID, proposal uint64, epoch *internalpb.Epoch, step *internalpb.ChangeReplicasStep) {
	c.guard(func() {
		r, ok := c.leaderOrRefuse(id, proposal)
		if !ok || !r.mayChange(proposal, epoch) {
			return
		}
		after, cc, err := Change(r.state.Desc, step)
		if err != nil {
			r.refuse(proposal, Refused, err.Error())
			return
		}
		cmd := &internalpb.Command{EpochVersion: epoch.Version, EvalTerm: r.currentTerm(),
			Kind: &internalpb.Command_ChangeReplicas{ChangeReplicas: &internalpb.ChangeReplicasCommand{
				After: after, ExpectConf: epoch.Conf}}}
		r.changeID = proposal
		if data, ok := r.admit(proposal, cmd); ok {
			cc.Context = data
			r.trackProposal(proposal, len(data), r.node.ProposeConfChange(cc))
		}
		if _, pending := r.proposals[proposal]; !pending {
			r.changeID = 0
		}
	})
}

// mayChange reports whether the descriptor can be changed now, and refuses the proposal otherwise. The epoch must be
// the current one, all entries of earlier terms must be applied, and no other change may be in flight. After a split,
// the right-hand side must be established (I19).
func (r *replica) mayChange(proposal uint64, epoch *internalpb.Epoch) bool {
	d := r.state.Desc
	switch {
	case epoch.Version != d.Epoch.Version || epoch.Conf != d.Epoch.Conf:
		r.refuse(proposal, StaleEpoch, "")
	case r.changeID != 0 || r.preparing:
		r.refuse(proposal, QueueFull, "another split or membership change is in progress")
	case isPinned(r.state):
		r.refuse(proposal, QueueFull, reasonMerging)
	case r.stored.AppliedTerm != r.currentTerm(), r.node.BasicStatus().Applied < r.confBarrier:
		fault.Reached("change-waits-for-new-leader")
		r.refuse(proposal, QueueFull, "the leader is still applying earlier entries")
	case r.awaitsRightSide():
		fault.Reached("change-waits-for-right")
		r.askWhetherEstablished()
		r.refuse(proposal, QueueFull, fmt.Sprintf(
			"range %d, created by the last split, is still starting", r.state.LastSplit.RightRangeId))
	default:
		return true
	}
	return false
}

// TransferLeader asks raft to transfer leadership. It does not wait: the next Status shows the result.
func (c *Core) TransferLeader(id proto.RangeID, to proto.ReplicaID) {
	c.guard(func() {
		if r := c.replicas[id]; r != nil && r.leads() && to != r.replicaID {
			r.transferLeader(uint64(to))
		}
	})
}

func (r *replica) transferLeader(to uint64) {
	r.transferTerm, r.transferTick = r.currentTerm(), r.ticks
	r.sendGathered()
	if !slices.Contains(r.transferees, proto.ReplicaID(to)) {
		r.transferees = append(r.transferees, proto.ReplicaID(to))
	}
	r.node.TransferLeader(to)
	r.c.markDirty(r)
}

// Campaign makes the replica start an election at once, unless it leads already or is bound by a promise.
func (c *Core) Campaign(id proto.RangeID) {
	c.guard(func() {
		if r := c.replicas[id]; r != nil {
			r.campaign()
		}
	})
}

func (r *replica) campaign() {
	if r.leads() || !r.mayCampaign() {
		return
	}
	if err := r.node.Campaign(); err != nil {
		r.c.cfg.Logger.Debugf("range %d: campaign: %v", r.id, err)
	}
	r.c.markDirty(r)
}

// Progress returns how much of the log each replica of the range has, or nil if this store does not lead the range.
func (c *Core) Progress(id proto.RangeID) []*internalpb.ReplicaProgress {
	if r := c.replicas[id]; r != nil && c.fatal == nil && r.leads() {
		return r.progress()
	}
	return nil
}

// Read asks the core to report when a new view of the range is recent enough for a linearizable read. The answer is a
// ReadOutcome. All reads that arrive before the next Ready share one quorum round. A read never uses a round that began
// before the read. The caller must first see a Status in which AppliedTerm equals Term: for a range with one voter, raft
// does not wait until the leader has committed an entry of its own term.
func (c *Core) Read(id proto.RangeID, read uint64) {
	c.guard(func() {
		r := c.replicas[id]
		switch {
		case r == nil:
			c.eff.Reads = append(c.eff.Reads, ReadOutcome{Range: id, Read: read})
		case !r.leads() || r.state.Quarantined || r.cutOff || r.tombstone != 0:
			c.eff.Reads = append(c.eff.Reads, ReadOutcome{Range: id, Read: read, Leader: r.leaderHint()})
		default:
			r.readQueue = append(r.readQueue, read)
			c.markDirty(r)
		}
	})
}

// issueReads starts one quorum round (ReadIndex) for the reads in readQueue.
func (r *replica) issueReads() {
	if len(r.readQueue) == 0 {
		return
	}
	ctx := r.c.readContext() // new for each round: responses to older rounds do not count
	reads := r.readQueue
	if len(reads) > 1 && fault.Buggify("read-alone") {
		reads = reads[:1]
	}
	r.readWait[string(ctx)] = reads
	r.readQueue = r.readQueue[len(reads):]
	r.node.ReadIndex(ctx)
}

// handleReadState moves the reads of a successful quorum round to readReady.
func (r *replica) handleReadState(rs raft.ReadState) {
	round, ok := r.readWait[string(rs.RequestCtx)]
	if !ok {
		return
	}
	delete(r.readWait, string(rs.RequestCtx))
	r.readReady = append(r.readReady, readReady{round, rs.Index})
	r.answerReads()
}

// answerReads answers the reads in r.readReady whose commit index is applied in the engine.
func (r *replica) answerReads() {
	for len(r.readReady) > 0 && r.readReady[0].index <= r.stored.AppliedIndex {
		term := r.currentTerm()
		for _, read := range r.readReady[0].reads {
			r.c.eff.Reads = append(r.c.eff.Reads,
				ReadOutcome{Range: r.id, Read: read, OK: true, Term: term})
		}
		r.readReady = r.readReady[1:]
	}
}

// failReads answers all pending reads with OK set to false.
func (r *replica) failReads() {
	reads := r.readQueue
	for _, round := range r.readWait {
		reads = append(reads, round...)
	}
	for _, ready := range r.readReady {
		reads = append(reads, ready.reads...)
	}
	slices.Sort(reads)
	fault.Sometimes("read-loses-term", len(reads) > 0)
	for _, read := range reads {
		r.c.eff.Reads = append(r.c.eff.Reads, ReadOutcome{Range: r.id, Read: read, Leader: r.leaderHint()})
	}
	r.readQueue, r.readReady = nil, nil
	clear(r.readWait)
}
