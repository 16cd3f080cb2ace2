package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// healthy reports whether a leader on a live store has reported the range, and the range has exactly the wanted
// number of voters, all on live stores. It also counts the live voters.
func (v *view) healthy(r *Range) (liveVoters int, ok bool) {
	ok = v.hasLiveLeader(r) && len(r.Desc.GetReplicas()) == v.cfg.Replicas
	for _, rep := range r.Desc.GetReplicas() {
		if rep.GetRole() != internalpb.ReplicaRole_VOTER || v.stateOf(rep) != Live {
			ok = false
			continue
		}
		liveVoters++
	}
	return liveVoters, ok
}

// replicaGroups groups a range's replicas by their role and the state of their store. Learners on unreachable stores
// are in no group.
type replicaGroups struct {
	voters       []*internalpb.Replica // voters on live and unreachable stores
	unreachable  int                   // number of voters on unreachable stores
	lostVoters   []*internalpb.Replica // voters on lost stores
	learners     []*internalpb.Replica // learners on live stores
	lostLearners []*internalpb.Replica // learners on lost stores
}

func (v *view) groupReplicas(r *Range) replicaGroups {
	var m replicaGroups
	for _, rep := range r.Desc.GetReplicas() {
		state := v.stateOf(rep)
		switch {
		case rep.GetRole() == internalpb.ReplicaRole_LEARNER && state == Live:
			m.learners = append(m.learners, rep)
		case rep.GetRole() == internalpb.ReplicaRole_LEARNER && state == Lost:
			m.lostLearners = append(m.lostLearners, rep)
		case rep.GetRole() == internalpb.ReplicaRole_LEARNER:
		case state == Lost:
			m.lostVoters = append(m.lostVoters, rep)
		default:
			m.voters = append(m.voters, rep)
			if state == Unreachable {
				m.unreachable++
			}
		}
	}
	return m
}

// planRepair returns the operator that repairs a range, or nil if the range needs no repair or cannot be repaired now.
// If the range will still lack replicas after the operator, or cannot be repaired, the returned note gives the reason.
func (p *Planner) planRepair(r *Range) (o *operator, note string) {
	if note := p.blockedReason(r); note != "" {
		return nil, note
	}
	if r.joint() {
		return newOperator(r, FinishJoint, "a joint configuration was left behind", step{action: leaveJoint}), ""
	}
	m := p.view.groupReplicas(r)
	need := p.cfg.Replicas - len(m.voters)
	switch {
	case need > 0:
		if o, note = p.grow(r, &m, need); o != nil {
			return o, note
		}
	case need < 0 || len(m.lostVoters) > 0:
		return p.shrink(r, &m, -need)
	case len(m.learners) > 0:
		rep := m.learners[len(m.learners)-1]
		return newOperator(r, RemoveReplica, fmt.Sprintf("the learner on store %d is not needed", rep.GetStoreId()),
			step{action: removeLearner, remove: []uint64{rep.GetReplicaId()}}), ""
	}
	if len(m.lostLearners) > 0 {
		rep := m.lostLearners[0]
		return newOperator(r, RemoveReplica, fmt.Sprintf("learner on lost store %d", rep.GetStoreId()),
			step{action: removeLearner, remove: []uint64{rep.GetReplicaId()}}), note
	}
	if note == "" && m.unreachable > 0 {
		note = fmt.Sprintf("%d of %d voters are on unreachable stores",
			m.unreachable, len(m.voters))
	}
	return nil, note
}

// blockedReason explains why the range cannot be repaired now: it has no leader, or its leader could not commit a
// change. Otherwise it returns "".
func (p *Planner) blockedReason(r *Range) string {
	live, all, ok := p.view.countLive(r, inOldHalf)
	if ok {
		live, all, ok = p.view.countLive(r, inNewHalf)
	}
	switch {
	case ok && p.view.hasLiveLeader(r):
		return ""
	case p.view.hasLiveLeader(r):
		// The leader is still reporting, so it must have a quorum. The other stores can reach the leader but cannot
		// reach the driver.
		return fmt.Sprintf("only %d of %d voters are on live stores (%s)", live, all,
			p.view.noHeartbeatText(r))
	case !p.view.canElect(r):
		return fmt.Sprintf("no quorum: %d of %d voters are on live stores (%s)",
			live, all, p.view.noHeartbeatText(r))
	case !r.Reported:
		return "waits for the first report of its leader"
	case r.Leader == 0:
		return "no leader is known"
	}
	return fmt.Sprintf("its leader's store %d is %s", r.Leader, p.view.state(r.Leader))
}

// noHeartbeatText names the stores of the range's voters that are not live.
func (v *view) noHeartbeatText(r *Range) string {
	var ids []proto.StoreID
	for _, rep := range r.Desc.GetReplicas() {
		if rep.GetRole() != internalpb.ReplicaRole_LEARNER && v.stateOf(rep) != Live {
			ids = append(ids, proto.StoreID(rep.GetStoreId()))
		}
	}
	return "no heartbeat from " + storeList(ids)
}

// grow returns the operator that brings a range to Config.Replicas voters in one joint step, which also removes the
// lost voters (I3). It promotes existing learners before it adds new ones. If there are too few stores, the returned
// note says so. In that case the operator is nil, except that a range with a single voter still gets a learner as a
// second copy.
func (p *Planner) grow(r *Range, m *replicaGroups, need int) (o *operator, note string) {
	v := p.view
	taken, others := map[proto.StoreID]bool{}, []proto.StoreID{}
	for _, rep := range r.Desc.GetReplicas() {
		taken[proto.StoreID(rep.GetStoreId())] = true
	}
	for _, rep := range m.voters {
		others = append(others, proto.StoreID(rep.GetStoreId()))
	}
	var promote []proto.StoreID
	for _, rep := range m.learners {
		if len(promote) < need {
			promote = append(promote, proto.StoreID(rep.GetStoreId()))
		}
	}
	others = append(others, promote...)
	var steps []step
	var why string
	for len(promote) < need {
		var l *load
		if l, why = v.pickTarget(taken, others, p.cfg.AddsPerStoreMax); l == nil {
			break
		}
		steps = append(steps, step{action: addLearner, store: l.ID})
		promote, others = append(promote, l.ID), append(others, l.ID)
		taken[l.ID] = true
	}
	kind, reason := AddReplicas, fmt.Sprintf("%d of %d voters", len(m.voters), p.cfg.Replicas)
	var remove []uint64
	for i, rep := range m.lostVoters {
		if i == 0 {
			kind, reason = ReplaceReplica, ""
		} else {
			reason += ", "
		}
		reason += fmt.Sprintf("store %d is lost", rep.GetStoreId())
		remove = append(remove, rep.GetReplicaId())
	}
	if len(promote) < need {
		note = fmt.Sprintf("needs %d replicas, and there are only %s", p.cfg.Replicas, p.liveStoresText())
		if why != "" {
			note = fmt.Sprintf("needs %d replicas: %s", p.cfg.Replicas, why)
		}
		if len(m.voters) == 1 && len(m.lostVoters) == 0 && len(steps) > 0 {
			return newOperator(r, AddReplicas, "a second copy, as a learner", steps...), note
		}
		return nil, note
	}
	steps = append(steps, step{action: enterJoint, promote: promote, remove: remove}, step{action: leaveJoint})
	return newOperator(r, kind, reason, steps...), ""
}

func (p *Planner) liveStoresText() string {
	live, draining := 0, 0
	for i := range p.view.loads {
		if l := &p.view.loads[i]; l.State == Live {
			live++
			if l.Draining {
				draining++
			}
		}
	}
	text := fmt.Sprintf("%d live stores", live)
	if live == 1 {
		text = "1 live store"
	}
	if draining > 0 {
		text += fmt.Sprintf(", %d of them draining", draining)
	}
	return text
}

// shrink removes lost and surplus voters in one joint step. Among the surplus, voters on unreachable stores go first,
// then those on the store with the most replicas, and the leader last.
func (p *Planner) shrink(r *Range, m *replicaGroups, surplus int) (o *operator, note string) {
	victims := slices.Clone(m.voters)
	slices.SortStableFunc(victims, func(a, b *internalpb.Replica) int {
		if c := cmp.Compare(p.view.stateOf(a), p.view.stateOf(b)); c != 0 { // Unreachable < Live
			return c
		}
		aLeads, bLeads := proto.StoreID(a.GetStoreId()) == r.Leader, proto.StoreID(b.GetStoreId()) == r.Leader
		switch {
		case aLeads:
			return 1
		case bLeads:
			return -1
		}
		la, lb := p.view.load(proto.StoreID(a.GetStoreId())), p.view.load(proto.StoreID(b.GetStoreId()))
		if c := cmp.Compare(lb.replicas, la.replicas); c != 0 {
			return c
		}
		return cmp.Compare(b.GetReplicaId(), a.GetReplicaId())
	})
	reason := fmt.Sprintf("%d voters, %d wanted", len(m.voters)+len(m.lostVoters), p.cfg.Replicas)
	var remove []uint64
	for _, rep := range m.lostVoters {
		remove = append(remove, rep.GetReplicaId())
	}
	for _, rep := range victims[:max(0, surplus)] {
		remove = append(remove, rep.GetReplicaId())
	}
	s := step{action: enterJoint, remove: remove}
	if _, blocker := p.view.checkEnterJoint(r, &s); blocker != "" {
		return nil, "surplus voters stay: " + blocker
	}
	return newOperator(r, RemoveReplica, reason, s, step{action: leaveJoint}), ""
}
