package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// healthy reports whether the range has a live leader and exactly the replicas that its policy asks for, all of them
// live voters. Where a store that the policy prefers could lead, the leader must be on such a store.
func (v *view) healthy(r *Range) bool {
	s := v.summary(r)
	if !v.hasLiveLeader(r) || s.straddles || len(r.Desc.GetReplicas()) != s.class.Replicas {
		return false
	}
	for _, rep := range r.Desc.GetReplicas() {
		if l := v.loadOf(rep); rep.GetRole() != internalpb.ReplicaRole_VOTER || !v.mayHold(r, l) || l.State != Live {
			return false
		}
	}
	return s.class.preferred == 0 || v.fit(r, v.load(r.Leader)) == preferred
}

// replicaGroups groups a range's replicas by their role and the state of their store. Learners on unreachable stores
// are in no group.
type replicaGroups struct {
	voters       []*internalpb.Replica // voters on live and unreachable stores
	unreachable  int                   // number of voters on unreachable stores
	lostVoters   []*internalpb.Replica // voters on lost stores
	learners     []*internalpb.Replica // learners on live stores that the policy admits
	strays       []*internalpb.Replica // learners on other live stores
	lostLearners []*internalpb.Replica // learners on lost stores
}

func (v *view) groupReplicas(r *Range) replicaGroups {
	var groups replicaGroups
	for _, rep := range r.Desc.GetReplicas() {
		state := v.stateOf(rep)
		switch {
		case rep.GetRole() == internalpb.ReplicaRole_LEARNER && state == Live && !v.mayHold(r, v.loadOf(rep)):
			groups.strays = append(groups.strays, rep)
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
	need := p.view.wanted(r) - len(groups.voters)
	switch {
	case need > 0:
		if o, note = p.grow(r, &groups, need); o != nil {
			return o, note
		}
		// The range cannot grow now. Keep the note, and still do what is possible below.
	case need < 0 || len(groups.lostVoters) > 0: // need 0: only the lost voters are removed
		return p.shrink(r, &groups, -need)
	}
	// A range refuses splits until its merge has ended, and that may need the removal of a lost replica.
	if o := p.splitAtBorder(r); o != nil && !r.Merging {
		return o, note
	}
	if len(groups.strays) > 0 {
		rep := groups.strays[0]
		return newOperator(r, RemoveReplica, p.view.misplacedText(r, p.view.loadOf(rep)),
			step{action: removeLearner, remove: []uint64{rep.GetReplicaId()}}), note
	}
	o, waiting := p.relocate(r, &groups)
	if o != nil {
		return o, note
	}
	if need == 0 && len(groups.learners) > 0 {
		rep := groups.learners[len(groups.learners)-1]
		return newOperator(r, RemoveReplica, fmt.Sprintf("the learner on store %d is not needed", rep.GetStoreId()),
			step{action: removeLearner, remove: []uint64{rep.GetReplicaId()}}), ""
	}
	note = cmp.Or(note, waiting)
	if len(groups.lostLearners) > 0 {
		rep := groups.lostLearners[0]
		return newOperator(r, RemoveReplica, fmt.Sprintf("learner on lost store %d", rep.GetStoreId()),
			step{action: removeLearner, remove: []uint64{rep.GetReplicaId()}}), note
	}
	if note == "" && groups.unreachable > 0 {
		note = fmt.Sprintf("%d of %d voters are on unreachable stores",
			groups.unreachable, len(groups.voters))
	}
	if note == "" {
		return p.preferLeader(r)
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

// grow returns the operator that gives a range the voters of its policy; need is the number of missing voters. The
// operator uses existing learners before it adds new ones. It promotes them in one joint step, which also removes the
// lost voters (I3).
//
// If too few stores can take a replica, note says so, and the operator does what is possible without leaving an even
// number of voters. A range with a single voter still gets a learner, as a second copy of its data.
func (p *Planner) grow(r *Range, groups *replicaGroups, need int) (o *operator, note string) {
	v := p.view
	var others []proto.StoreID // the stores of the future voters
	for _, rep := range groups.voters {
		if l := v.loadOf(rep); v.mayHold(r, l) {
			others = append(others, l.ID)
		}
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
		target, noTargetReason = v.pickTarget(r, admitted, promote, others, p.cfg.AddsPerStoreMax)
		if target == nil && noTargetReason == "" {
			slow := func(s *Store) bool { return s.State == Live && s.Slow }
			target, noTargetReason = v.pickAmong(slow, r, admitted, promote, others, p.cfg.AddsPerStoreMax)
		}
		if target == nil {
			break
		}
		steps = append(steps, step{action: addLearner, store: target.ID})
		promote, others = append(promote, target.ID), append(others, target.ID)
	}
	kind, reason := AddReplicas, fmt.Sprintf("%d of %d voters", len(groups.voters), v.wanted(r))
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
		note = fmt.Sprintf("needs %d replicas, and there are only %s", v.wanted(r), p.liveStoresText(r))
		if noTargetReason != "" {
			note = fmt.Sprintf("needs %d replicas: %s", v.wanted(r), noTargetReason)
		}
		n := min(len(promote), len(remove))
		if len(remove) == 0 {
			n = len(promote) - (len(groups.voters)+len(promote)+1)%2
		}
		if n <= 0 && len(groups.voters) == 1 && len(groups.lostVoters) == 0 && len(steps) > 0 {
			return newOperator(r, AddReplicas, "a second copy, as a learner", steps...), note
		}
		if n <= 0 {
			return nil, note
		}
		steps = steps[:max(0, len(steps)-(len(promote)-n))]
		promote, remove = promote[:n], remove[:min(n, len(remove))]
	}
	steps = append(steps, step{action: enterJoint, promote: promote, remove: remove}, step{action: leaveJoint})
	return newOperator(r, kind, reason, steps...), note
}

// needlessRepair returns a reason to cancel the replacement of a voter that has returned and caught up, or "". A voter that
// stays behind is still replaced, so a store that keeps crashing cannot hold up the repair.
func (v *view) needlessRepair(o *operator, r *Range) string {
	if o.kind != ReplaceReplica {
		return ""
	}
	for _, s := range o.steps[o.current:] {
		for _, id := range s.remove {
			if rep := r.replica(id); rep != nil && v.stateOf(rep) == Live && r.caughtUp(id, v.cfg.LagEntriesMax) {
				return fmt.Sprintf("store %d has returned", rep.GetStoreId())
			}
		}
	}
	return ""
}

// liveStoresText describes the live stores that a range's policy admits, such as "2 live stores, 1 of them draining".
func (p *Planner) liveStoresText(r *Range) string {
	live, draining := 0, 0
	for i := range p.view.loads {
		if l := &p.view.loads[i]; l.State == Live && p.view.mayHold(r, l) {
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
	text += p.view.summary(r).class.storesText()
	if draining > 0 {
		text += fmt.Sprintf(", %d of them draining", draining)
	}
	return text
}

// shrink returns the operator that removes, in one joint step, all lost voters and as many other voters as surplus
// says. It picks voters on unreachable stores first, then those that suit the policy least, then those that share
// the most failure domains, then those on the stores with the most replicas, and the leader last.
// If the step is not safe now, the operator is nil and note gives the reason.
func (p *Planner) shrink(r *Range, groups *replicaGroups, surplus int) (o *operator, note string) {
	kept, all := slices.Clone(groups.voters), p.view.loadsOf(r.storesExcept(0))
	order := func(a, b *internalpb.Replica) int {
		if c := cmp.Compare(p.view.stateOf(a), p.view.stateOf(b)); c != 0 { // Unreachable < Live
			return c
		}
		la, lb := p.view.loadOf(a), p.view.loadOf(b)
		if c := cmp.Or(cmp.Compare(p.view.fit(r, la), p.view.fit(r, lb)),
			cmp.Compare(p.view.sharedLevels(lb, all), p.view.sharedLevels(la, all))); c != 0 {
			return c
		}
		aLeads, bLeads := proto.StoreID(a.GetStoreId()) == r.Leader, proto.StoreID(b.GetStoreId()) == r.Leader
		switch {
		case aLeads:
			return 1
		case bLeads:
			return -1
		}
		if c := cmp.Compare(lb.replicas, la.replicas); c != 0 {
			return c
		}
		return cmp.Compare(b.GetReplicaId(), a.GetReplicaId())
	}
	reason := fmt.Sprintf("%d voters, %d wanted",
		len(groups.voters)+len(groups.lostVoters), p.view.wanted(r))
	var remove []uint64
	for _, rep := range groups.lostVoters {
		remove = append(remove, rep.GetReplicaId())
	}
	for range surplus {
		slices.SortStableFunc(kept, order)
		all = slices.DeleteFunc(all, func(l *load) bool { return l == p.view.loadOf(kept[0]) })
		remove, kept = append(remove, kept[0].GetReplicaId()), kept[1:]
	}
	s := step{action: enterJoint, remove: remove}
	if _, blocker := p.view.checkEnterJoint(r, &s); blocker != "" {
		return nil, "surplus voters cannot be removed: " + blocker
	}
	return newOperator(r, RemoveReplica, reason, s, step{action: leaveJoint}), ""
}
