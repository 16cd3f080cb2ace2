package replica

import (
	"fmt"
	"strconv"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// positionsMax ends the key space. Each key starts with a position of three digits, and ranges split at positions.
const positionsMax = 999

func positionKey(position int) []byte { return testKey(fmt.Sprintf("%03d", position)) }

// positions returns the span of a range as [start, end).
func positions(d *internalpb.Descriptor) (start, end int) {
	start, _ = strconv.Atoi(string(d.Start[len(testKey("")):]))
	end, _ = strconv.Atoi(string(d.End[len(testKey("")):]))
	return start, end
}

// target chooses a range, and calls propose with a store that leads the range in its own opinion, if there is one.
func (tr *trial) target(propose func(*testStore, *Status)) {
	id := tr.focus
	if !tr.inAftermath && tr.chance(30) {
		id = pick(tr, tr.rangeIDs()...)
	}
	if leaders := tr.leaders(id); len(leaders) > 0 {
		s := pick(tr, leaders...)
		propose(s, new(s.status[id]))
	}
}

func (tr *trial) putSome() {
	tr.target(func(s *testStore, st *Status) {
		for range tr.between(1, 4) {
			tr.put(s, st)
		}
	})
}

func (tr *trial) put(s *testStore, st *Status) {
	tr.next++
	start, end := positions(st.Descriptor)
	p := &put{key: fmt.Sprintf("%03d-%d", tr.between(start, end-1), tr.next), to: st.Range}
	tr.puts, tr.putByID[tr.next] = append(tr.puts, p), p
	tr.printf("store %d: range %d: put %s", s.id, st.Range, p.key)
	var b storage.Batch
	b.Set(keys.Data(testKey(p.key)), []byte(p.key))
	write := &internalpb.WriteCommand{Tenant: testTenant, Batch: b.Bytes()}
	s.core(st.Range).Propose(st.Range, tr.next, &internalpb.Command{EvalTerm: st.Term,
		EpochVersion: st.Descriptor.Epoch.Version, Kind: &internalpb.Command_Write{Write: write}})
}

func (tr *trial) transfer() {
	tr.target(func(s *testStore, st *Status) {
		to := pick(tr, st.Descriptor.Replicas...)
		tr.printf("store %d: range %d: transfer to store %d", s.id, st.Range, to.StoreId)
		s.core(st.Range).TransferLeader(st.Range, proto.ReplicaID(to.ReplicaId))
	})
}

// splitPastLaggard splits a range while a follower is far behind.
func (tr *trial) splitPastLaggard() {
	if len(tr.ranges) < tr.rangesMax {
		tr.swapLaggard()
		tr.outrunLaggards()
		tr.split()
	}
}

func (tr *trial) split() {
	tr.target(func(s *testStore, st *Status) {
		right := tr.proposeSplit(s, st)
		if right == 0 {
			return
		}
		if tr.chance(80) {
			tr.holdSnapshots(right)
		}
		tr.followChange(s, st, true)
	})
}

// proposeSplit returns the id of the right-hand side, or 0 if it has proposed nothing.
func (tr *trial) proposeSplit(s *testStore, st *Status) proto.RangeID {
	d := st.Descriptor
	start, end := positions(d)
	if end-start < 2 || len(tr.ranges) >= tr.rangesMax {
		return 0
	}
	at, right := tr.between(start+1, end-1), tr.nextRange
	tr.nextRange += proto.RangeID(tr.between(1, 2)) // the id decides which core owns the range
	tr.next++
	tr.printf("store %d: range %d: proposal %d splits off range %d at %03d",
		s.id, st.Range, tr.next, right, at)
	campaigner := pick(tr, 0, pick(tr, d.Replicas...).ReplicaId)
	s.core(st.Range).ProposeSplit(st.Range, tr.next, Split{Epoch: d.Epoch, Key: positionKey(at),
		Right: right, Campaigner: proto.ReplicaID(campaigner)})
	return right
}

func (tr *trial) change() {
	tr.target(func(s *testStore, st *Status) {
		if step := tr.chooseChange(s, st); step != nil {
			tr.proposeChange(s, st, step)
			tr.followChange(s, st, false)
		}
	})
}

func (tr *trial) proposeChange(s *testStore, st *Status, step *internalpb.ChangeReplicasStep) {
	tr.next++
	tr.printf("store %d: range %d: proposal %d: add %d, drop %d, promote %v, remove %v, leave %v",
		s.id, st.Range, tr.next, step.AddLearnerStore, step.RemoveLearnerReplica,
		step.EnterJoint.GetPromoteReplicas(), step.EnterJoint.GetRemoveReplicas(), step.LeaveJoint)
	s.core(st.Range).ProposeChange(st.Range, tr.next, st.Descriptor.Epoch, step)
}

// chooseChange returns a step of a membership change for the leader on s, or nil. It promotes only a learner that has
// the range's data.
func (tr *trial) chooseChange(s *testStore, st *Status) *internalpb.ChangeReplicasStep {
	d := st.Descriptor
	if InJoint(d) {
		return &internalpb.ChangeReplicasStep{LeaveJoint: true}
	}
	var steps []*internalpb.ChangeReplicasStep
	joint := func(promote, remove []uint64) {
		if Voters(d)+len(promote)-len(remove) >= tr.votersMin() {
			enter := &internalpb.JointStep{PromoteReplicas: promote, RemoveReplicas: remove}
			steps = append(steps, &internalpb.ChangeReplicasStep{EnterJoint: enter})
		}
	}
	if id := uint64(tr.anyStore().id); replicaOnStore(d, id) == nil {
		steps = append(steps, &internalpb.ChangeReplicasStep{AddLearnerStore: id})
	}
	var voter []uint64 // one voter, or none
	if p := pick(tr, d.Replicas...); p.Role == internalpb.ReplicaRole_VOTER {
		voter = []uint64{p.ReplicaId}
		joint(nil, voter)
	}
	for _, pr := range s.core(st.Range).Progress(st.Range) {
		if replicaByID(d, pr.ReplicaId).GetRole() != internalpb.ReplicaRole_LEARNER {
			continue
		}
		steps = append(steps, &internalpb.ChangeReplicasStep{RemoveLearnerReplica: pr.ReplicaId})
		if pr.Match > 0 {
			joint([]uint64{pr.ReplicaId}, nil)
			joint([]uint64{pr.ReplicaId}, voter)
		}
	}
	if len(steps) == 0 {
		return nil
	}
	return pick(tr, steps...)
}
