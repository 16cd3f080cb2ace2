package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// liveVoters counts the range's voters on live stores. It leaves out the incoming and outgoing voters of a joint
// configuration.
func (v *view) liveVoters(r *Range) int {
	live, _, _ := v.countLive(r, func(rep *internalpb.Replica) bool {
		return rep.GetRole() == internalpb.ReplicaRole_VOTER
	})
	return live
}

// healthy reports whether the range has a live leader and exactly Config.Replicas replicas, all of them live voters.
func (v *view) healthy(r *Range) bool {
	n := v.cfg.Replicas
	return v.hasLiveLeader(r) && len(r.Desc.GetReplicas()) == n && v.liveVoters(r) == n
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
	var groups replicaGroups
	for _, rep := range r.Desc.GetReplicas() {
		state := v.stateOf(rep)
		switch {
		case rep.GetRole() == internalpb.ReplicaRole_LEARNER && state == Live:
			groups.learners = append(groups.learners, rep)
		case rep.GetRole() == internalpb.ReplicaRole_LEARNER && state == Lost:
			groups.lostLearners = append(groups.lostLearners, rep)
		case rep.GetRole() == internalpb.ReplicaRole_LEARNER:
		case state == Lost:
			groups.lostVoters = append(groups.lostVoters, rep)
		default:
			groups.voters = append(groups.voters, rep)
			if state == Unreachable {
				groups.unreachable++
			}
		}
	}
	return groups
}

// planRepair returns the operator that repairs a range, or nil if the range needs no repair or cannot be repaired now.
// If a problem remains that the operator does not solve, note describes the problem.
func (p *Planner) planRepair(r *Range) (o *operator, note string) {
	if note := p.blockedReason(r); note != "" {
		return nil, note
	}
	if r.joint() {
		return newOperator(r, FinishJoint, "a joint configuration was left behind", step{action: leaveJoint}), ""
	}
	groups := p.view.groupReplicas(r)
	need := p.cfg.Replicas - len(groups.voters)
	switch {
	case need > 0:
		if o, note = p.grow(r, &groups, need); o != nil {
			return o, note
		}
		// The range cannot grow now. Keep the note, and still remove a lost learner below.
	case need < 0 || len(groups.lostVoters) > 0: // need 0: only the lost voters are removed
		return p.shrink(r, &groups, -need)
	case len(groups.learners) > 0:
		rep := groups.learners[len(groups.learners)-1]
		return newOperator(r, RemoveReplica, fmt.Sprintf("the learner on store %d is not needed", rep.GetStoreId()),
			step{action: removeLearner, remove: []uint64{rep.GetReplicaId()}}), ""
	}
	if len(groups.lostLearners) > 0 {
		rep := groups.lostLearners[0]
		return newOperator(r, RemoveReplica, fmt.Sprintf("learner on lost store %d", rep.GetStoreId()),
			step{action: removeLearner, remove: []uint64{rep.GetReplicaId()}}), note
	}
	if note == "" && groups.unreachable > 0 {
		note = fmt.Sprintf("%d of %d voters are on unreachable stores",
			groups.unreachable, len(groups.voters))
	}
	return nil, note
}

// blockedReason explains why the range cannot be repaired now: it has no live leader, or too few of its voters are on
// live stores. Otherwise it returns "".
func (p *Planner) blockedReason(r *Range) string {
	live, all, ok := p.view.countLive(r, inOldHalf)
	if ok {
		live, all, ok = p.view.countLive(r, inNewHalf)
	}
	switch {
	case ok && p.view.hasLiveLeader(r):
		return ""
	case p.view.hasLiveLeader(r):
		// The leader has a quorum, but the driver hears from too few voters to change the range safely.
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

// grow returns the operator that brings a range to Config.Replicas voters; need is the number of missing voters. The
// operator uses existing learners before it adds new ones. It promotes them in one joint step, which also removes the
// lost voters (I3).
//
// If too few stores can take a replica, note says so and the operator is nil. There is one exception: a range with a
// single voter still gets a learner, as a second copy of its data.
func (p *Planner) grow(r *Range, groups *replicaGroups, need int) (o *operator, note string) {
	v := p.view
	// taken holds the stores that already have a replica. others lists the stores of the future voters.
	taken, others := map[proto.StoreID]bool{}, []proto.StoreID{}
	for _, rep := range r.Desc.GetReplicas() {
		taken[proto.StoreID(rep.GetStoreId())] = true
	}
	for _, rep := range groups.voters {
		others = append(others, proto.StoreID(rep.GetStoreId()))
	}
	var promote []proto.StoreID
	for _, rep := range groups.learners {
		if len(promote) < need {
			promote = append(promote, proto.StoreID(rep.GetStoreId()))
		}
	}
	others = append(others, promote...)
	var steps []step
	var noTargetReason string
	for len(promote) < need {
		var target *load
		target, noTargetReason = v.pickTarget(taken, others, p.cfg.AddsPerStoreMax)
		if target == nil {
			break
		}
		steps = append(steps, step{action: addLearner, store: target.ID})
		promote, others = append(promote, target.ID), append(others, target.ID)
		taken[target.ID] = true
	}
	kind, reason := AddReplicas, fmt.Sprintf("%d of %d voters", len(groups.voters), p.cfg.Replicas)
	var remove []uint64
	for i, rep := range groups.lostVoters {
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
		if noTargetReason != "" {
			note = fmt.Sprintf("needs %d replicas: %s", p.cfg.Replicas, noTargetReason)
		}
		if len(groups.voters) == 1 && len(groups.lostVoters) == 0 && len(steps) > 0 {
			return newOperator(r, AddReplicas, "a second copy, as a learner", steps...), note
		}
		return nil, note
	}
	steps = append(steps, step{action: enterJoint, promote: promote, remove: remove}, step{action: leaveJoint})
	return newOperator(r, kind, reason, steps...), ""
}

// liveStoresText describes the live stores for a note, such as "2 live stores, 1 of them draining".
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

// shrink returns the operator that removes, in one joint step, all lost voters and as many other voters as surplus
// says. It picks voters on unreachable stores first, then voters on the stores with the most replicas, and the leader
// last. If the step is not safe now, the operator is nil and note gives the reason.
func (p *Planner) shrink(r *Range, groups *replicaGroups, surplus int) (o *operator, note string) {
	victims := slices.Clone(groups.voters)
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
		la, lb := p.view.loadOf(a), p.view.loadOf(b)
		if c := cmp.Compare(lb.replicas, la.replicas); c != 0 {
			return c
		}
		return cmp.Compare(b.GetReplicaId(), a.GetReplicaId())
	})
	reason := fmt.Sprintf("%d voters, %d wanted",
		len(groups.voters)+len(groups.lostVoters), p.cfg.Replicas)
	var remove []uint64
	for _, rep := range groups.lostVoters {
		remove = append(remove, rep.GetReplicaId())
	}
	for _, rep := range victims[:max(0, surplus)] {
		remove = append(remove, rep.GetReplicaId())
	}
	s := step{action: enterJoint, remove: remove}
	if _, blocker := p.view.checkEnterJoint(r, &s); blocker != "" {
		return nil, "surplus voters cannot be removed: " + blocker
	}
	return newOperator(r, RemoveReplica, reason, s, step{action: leaveJoint}), ""
}
