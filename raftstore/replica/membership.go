package replica

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// InJoint reports whether the descriptor is in a joint configuration.
func InJoint(d *internalpb.Descriptor) bool {
	return slices.ContainsFunc(d.GetReplicas(), func(p *internalpb.Replica) bool {
		return p.Role == internalpb.ReplicaRole_VOTER_INCOMING || p.Role == internalpb.ReplicaRole_VOTER_OUTGOING
	})
}

// replicaByID returns the member with this replica id, or nil. d is nil for a replica that is not initialised.
func replicaByID(d *internalpb.Descriptor, id uint64) *internalpb.Replica {
	for _, p := range d.GetReplicas() {
		if p.ReplicaId == id {
			return p
		}
	}
	return nil
}

func replicaOnStore(d *internalpb.Descriptor, store uint64) *internalpb.Replica {
	for _, p := range d.Replicas {
		if p.StoreId == store {
			return p
		}
	}
	return nil
}

func cloneDescriptor(d *internalpb.Descriptor) *internalpb.Descriptor {
	return gproto.Clone(d).(*internalpb.Descriptor)
}

// Change returns the descriptor after one step of a membership change, and the matching change for raft. A new member
// starts as a learner. Voters are added and demoted through a joint configuration. Only a learner can be removed. So no
// intermediate step lowers the number of faults that the range tolerates.
//
// A departing voter becomes a learner first, because removing it at once could leave the range without a leader
// forever. Let E be the entry that ends the joint configuration. A voter that has E but does not know that E is
// committed still uses the joint configuration, and may need the vote of the departing replica. If the departing
// replica is already gone, that voter cannot win an election. If the voter also has the longest log, no other voter can
// win either. Removing the learner in a later entry is safe: a replica that stores the later entry learns in the same
// log write that E is committed (I4). The departing replica may still refuse its vote; see replica.learnMembership.
func Change(d *internalpb.Descriptor, step *internalpb.ChangeReplicasStep) (
	after *internalpb.Descriptor, cc *raftpb.ConfChangeV2, err error) {
	after = cloneDescriptor(d)
	after.Epoch.Conf++
	cc = &raftpb.ConfChangeV2{}
	switch {
	case step.LeaveJoint:
		if !InJoint(d) {
			return nil, nil, fmt.Errorf("range %d is not in a joint configuration", d.RangeId)
		}
		for _, p := range after.Replicas {
			switch p.Role {
			case internalpb.ReplicaRole_VOTER_INCOMING:
				p.Role = internalpb.ReplicaRole_VOTER
			case internalpb.ReplicaRole_VOTER_OUTGOING:
				p.Role = internalpb.ReplicaRole_LEARNER
			}
		}
		return after, cc, nil
	case InJoint(d):
		return nil, nil, fmt.Errorf("range %d is in a joint configuration; leave it first", d.RangeId)
	case step.AddLearnerStore != 0:
		err = addLearner(after, step.AddLearnerStore, cc)
	case step.RemoveLearnerReplica != 0:
		err = removeLearner(after, step.RemoveLearnerReplica, cc)
	case step.EnterJoint != nil:
		err = enterJoint(after, step.EnterJoint, cc)
	default:
		err = fmt.Errorf("the step requests no change")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("range %d: %w", d.RangeId, err)
	}
	return after, cc, nil
}

func addLearner(after *internalpb.Descriptor, store uint64, cc *raftpb.ConfChangeV2) error {
	if replicaOnStore(after, store) != nil {
		return fmt.Errorf("store %d has a replica already", store)
	}
	p := &internalpb.Replica{StoreId: store, ReplicaId: after.NextReplicaId, Role: internalpb.ReplicaRole_LEARNER}
	after.NextReplicaId++
	after.Replicas = append(after.Replicas, p)
	addChange(cc, raftpb.ConfChangeAddLearnerNode, p.ReplicaId)
	return nil
}

func removeLearner(after *internalpb.Descriptor, id uint64, cc *raftpb.ConfChangeV2) error {
	p := replicaByID(after, id)
	if p == nil || p.Role != internalpb.ReplicaRole_LEARNER {
		return fmt.Errorf("replica %d is not a learner", id)
	}
	after.Replicas = slices.DeleteFunc(after.Replicas, func(q *internalpb.Replica) bool { return q.ReplicaId == id })
	addChange(cc, raftpb.ConfChangeRemoveNode, id)
	return nil
}

func enterJoint(
	after *internalpb.Descriptor, step *internalpb.JointStep, cc *raftpb.ConfChangeV2,
) error {
	cc.Transition = raftpb.ConfChangeTransitionJointExplicit.Enum()
	for _, id := range step.PromoteReplicas {
		p := replicaByID(after, id)
		if p == nil || p.Role != internalpb.ReplicaRole_LEARNER {
			return fmt.Errorf("replica %d is not a learner", id)
		}
		p.Role = internalpb.ReplicaRole_VOTER_INCOMING
		addChange(cc, raftpb.ConfChangeAddNode, id)
	}
	for _, id := range step.RemoveReplicas {
		p := replicaByID(after, id)
		if p == nil || p.Role != internalpb.ReplicaRole_VOTER {
			return fmt.Errorf("replica %d is not a voter", id)
		}
		p.Role = internalpb.ReplicaRole_VOTER_OUTGOING
		addChange(cc, raftpb.ConfChangeAddLearnerNode, id)
	}
	if len(cc.Changes) == 0 || Voters(after) == 0 {
		return fmt.Errorf("a joint step must change something and keep at least one voter")
	}
	return nil
}

func addChange(cc *raftpb.ConfChangeV2, t raftpb.ConfChangeType, id uint64) {
	cc.Changes = append(cc.Changes, &raftpb.ConfChangeSingle{Type: t.Enum(), NodeId: &id})
}

// confState derives raft's configuration from a descriptor (I9).
func confState(d *internalpb.Descriptor) *raftpb.ConfState {
	cs := &raftpb.ConfState{}
	for _, p := range d.GetReplicas() {
		switch p.Role {
		case internalpb.ReplicaRole_VOTER:
			cs.Voters = append(cs.Voters, p.ReplicaId)
			cs.VotersOutgoing = append(cs.VotersOutgoing, p.ReplicaId)
		case internalpb.ReplicaRole_LEARNER:
			cs.Learners = append(cs.Learners, p.ReplicaId)
		case internalpb.ReplicaRole_VOTER_INCOMING:
			cs.Voters = append(cs.Voters, p.ReplicaId)
		case internalpb.ReplicaRole_VOTER_OUTGOING:
			cs.VotersOutgoing = append(cs.VotersOutgoing, p.ReplicaId)
			cs.LearnersNext = append(cs.LearnersNext, p.ReplicaId)
		}
	}
	if !InJoint(d) {
		cs.VotersOutgoing = nil
	}
	return cs
}

// lastApplied returns the information that another replica needs for learnMembership.
func (r *replica) lastApplied() *internalpb.LastApplied {
	return &internalpb.LastApplied{Term: r.state.AppliedTerm, Index: r.state.AppliedIndex,
		SenderTerm: r.node.BasicStatus().HardState.GetTerm()}
}

// learnMembership handles the LastApplied in m, if the sender has applied a newer change of membership. If this
// replica's log holds the sender's last applied entry, learnMembership commits the log up to that entry (I18).
//
// Raft spreads the commit index only through a leader, so replicas can disagree about the membership during an
// election. The replica with the longest log may then regard itself as a learner, and never campaign. It also refuses
// its vote to the others, which still regard it as a voter and may need that vote. No leader would ever be elected.
func (r *replica) learnMembership(m *internalpb.RaftMessage) {
	if r.initialised() && m.EpochConf > r.state.Desc.Epoch.Conf && !r.mayHaveLeader() {
		fault.Sometimes("membership-from-election", r.commitWithoutLeader(m.LastApplied))
	}
}

// finishLeaveAlone lets the remaining voter of a change from two voters to one commit its own log (I18). If the log
// holds the entry that ends the joint configuration, the replica can then lead without the voter that leaves. That
// voter may have applied the entry and failed before it announced the commit.
//
// This is safe because the replica is in every quorum of both memberships, and votes for no candidate that lacks its
// entries. So no leader can replace them.
func (r *replica) finishLeaveAlone() {
	var staying, leaving int
	for _, p := range r.state.Desc.GetReplicas() {
		if staysVoter(p) {
			staying++
		} else if p.Role == internalpb.ReplicaRole_VOTER_OUTGOING {
			leaving++
		}
	}
	me := replicaByID(r.state.Desc, uint64(r.replicaID))
	if staying == 1 && leaving == 1 && me != nil && me.Role == internalpb.ReplicaRole_VOTER &&
		len(r.logWrites) == 0 && !r.mayHaveLeader() {
		r.commitWithoutLeader(&internalpb.LastApplied{Term: r.log.lastTerm, Index: r.log.last})
	}
}

// mayHaveLeader reports whether this replica leads or is bound by a promise. A leader will announce its commits.
func (r *replica) mayHaveLeader() bool {
	return r.node.BasicStatus().RaftState == raft.StateLeader || r.boundByPromise()
}

// commitWithoutLeader commits the log up to the given entry, if the log has it. The caller must know that no leader can
// replace that entry. If the commit index already covers the entry, commitWithoutLeader does nothing and returns false.
// Otherwise the replica becomes a follower, and keeps its promise.
func (r *replica) commitWithoutLeader(applied *internalpb.LastApplied) bool {
	st := r.node.BasicStatus()
	if applied.GetIndex() <= st.HardState.GetCommit() {
		return false
	}
	term := st.HardState.GetTerm()
	if st.RaftState == raft.StateLeader {
		term++ // a leader ignores a MsgApp of its own term
	}
	// Raft has no method that advances the commit index. An empty MsgApp does so if the entry matches. It names no
	// sender, so raft records no leader, and replica.envelope drops the response. The replica adopts the sender's
	// term, so that it does not acknowledge the committed entries to an older leader that lacks them.
	commit := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(raft.None), To: new(uint64(r.replicaID)),
		Term:  new(max(term, applied.SenderTerm)),
		Index: new(applied.Index), LogTerm: new(applied.Term), Commit: new(applied.Index),
	}
	_ = r.node.Step(commit) // never fails for a MsgApp
	r.c.markDirty(r)
	return true
}
