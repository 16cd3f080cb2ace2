package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// scatterBytesMax is the size up to which a range counts as empty.
	scatterBytesMax = 1 << 20
	// scatterWaitTicks is how long a range may wait for its followers and for the best stores. Then it takes those that are free.
	scatterWaitTicks = 15
	// scatterHurryTicks is how long a load may wait for the moves of a range.
	scatterHurryTicks = 75
	// fillTicks is how long balancing leaves a range alone after a call of Scatter. It outlasts the reports of the load's writes.
	fillTicks = 150

	scatterReason = "a load will fill it"
)

// fill is the state of a range that a load fills.
type fill struct {
	began, until uint64 // ticks
	placed       bool   // its stores are chosen
}

// Scatter says that a load fills a range, or soon will. The load's splits put all its ranges on the same few stores, and balancing
// would copy them once they are full. So an empty range gets its final stores and leader first. Scatter reports whether the load
// should wait for that, and call again.
func (p *Planner) Scatter(r *Range) (unfinished bool) {
	f := cmp.Or(p.fills[r.ID()], &fill{began: p.tick, placed: r.Bytes > scatterBytesMax})
	p.fills[r.ID()], f.until = f, p.tick+fillTicks
	return p.scatters(r.ID(), f)
}

func (p *Planner) scatters(id proto.RangeID, f *fill) bool {
	_, running := p.find(id)
	return (!f.placed || running) && p.tick < f.began+scatterHurryTicks
}

// Scattering lists the ranges for whose moves a load waits, in the order of their ids.
func (p *Planner) Scattering() (ids []proto.RangeID) {
	for id, f := range p.fills {
		if p.scatters(id, f) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// filling reports whether a load writes to a range. That traffic ends within seconds, and a move would only interrupt it.
func (p *Planner) filling(r *Range) bool { return p.fills[r.ID()] != nil }

// fillSlack returns by how many ranges the stores may differ beyond the usual tolerance. Loads make them uneven all the time, and
// even that out with their next ranges, which copies no data and disturbs no other tenant.
func (p *Planner) fillSlack() int { return len(p.fills) }

// scatter places the new ranges from Scatter, the oldest first.
func (p *Planner) scatter(c *Cluster) {
	maps.DeleteFunc(p.fills, func(id proto.RangeID, f *fill) bool { return f.until <= p.tick || c.rangeByID(id) == nil })
	var waiting []*Range
	led := map[*load]int{} // of the placed ranges
	count := func(r *Range, n int) {
		for _, l := range p.view.loadsOf(r.storesExcept(0)) {
			l.add(r, n)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(p.fills)) {
		r := c.rangeByID(id)
		if p.fills[id].placed {
			led[p.plannedLeader(r)]++
			continue
		}
		waiting = append(waiting, r)
		count(r, -1) // or the first ranges would all leave, and the last ones all stay
	}
	for _, r := range waiting {
		count(r, 1)
		f := p.fills[r.ID()]
		if f.placed = p.place(r, led, p.tick < f.began+scatterWaitTicks); f.placed {
			led[p.plannedLeader(r)]++
		}
	}
}

// place begins the operator that a range needs before it is filled. It returns false if it is better to try again, and mayWait is true.
func (p *Planner) place(r *Range, led map[*load]int, mayWait bool) (placed bool) {
	v := p.view
	if !p.movable(r) {
		return !mayWait
	}
	if !v.healthy(r) || r.Bytes > scatterBytesMax {
		return true
	}
	if mayWait && slices.ContainsFunc(r.Desc.Replicas, func(rep *internalpb.Replica) bool {
		return v.loadOf(rep).ID != r.Leader && !r.caughtUp(rep.ReplicaId, v.cfg.LagEntriesMax)
	}) {
		return false
	}
	// Each move is judged on the result of those before it, so that together they respect the policy and the failure domains.
	goal := &Range{Desc: gproto.CloneOf(r.Desc), Leader: r.Leader, Progress: r.Progress, Applied: r.Applied, Reported: true}
	for range r.Desc.Replicas {
		from, to := p.scatterMove(r, goal, mayWait)
		if from == nil {
			break
		}
		if to.incoming >= p.balanceMovesMax() {
			return false
		}
		goal.replicaOn(from.ID).StoreId = uint64(to.ID)
		if goal.Leader == from.ID {
			goal.Leader = to.ID
		}
	}
	leader := v.load(goal.Leader)
	for _, rep := range goal.Desc.Replicas {
		if l := v.loadOf(rep); led[l] < led[leader] && v.mayLead(goal, rep) {
			leader = l
		}
	}
	steps, kind := v.stepsTo(r, goal), MoveReplica
	if len(steps) == 0 {
		kind = TransferLeader
	}
	if leader.ID != r.Leader {
		steps = append(steps, step{action: transfer, store: leader.ID})
	}
	if len(steps) > 0 {
		p.begin(newOperator(r, kind, scatterReason, steps...), r)
	}
	return true
}

// scatterBlocked explains why an operator of place must be cancelled, or returns "". It depends on all its learners, and may depend
// on one successor. While it waited for them, the range would get no repair, and its other targets fewer new replicas.
func (v *view) scatterBlocked(o *operator, r *Range) string {
	s := &o.steps[o.current]
	if o.reason != scatterReason || s.action != enterJoint {
		return ""
	}
	noSuccessor := slices.Contains(s.remove, r.replicaOn(r.Leader).GetReplicaId()) && v.successor(r, s.remove) == nil
	for _, l := range v.loadsOf(r.storesExcept(0)) {
		if l.State != Live || l.Draining && noSuccessor {
			return fmt.Sprintf("store %d is not available", l.ID)
		}
	}
	return ""
}

// scatterMove returns the move that evens out the numbers of replicas most, or nil. goal is r after the moves so far.
// A store without space comes first, however few replicas it has, because it would stop the load.
func (p *Planner) scatterMove(r, goal *Range, toBusy bool) (source, target *load) {
	stores, gain := p.balancedStores(), 1 // a move across this difference would only reverse it
	for i := range stores {
		to := stores[(i+int(r.ID()%proto.RangeID(len(stores))))%len(stores)] // among equals, not always the same neighbours
		if r.replicaOn(to.ID) != nil || !toBusy && to.incoming >= p.balanceMovesMax() {
			continue
		}
		for _, rep := range r.Desc.Replicas {
			from := p.view.loadOf(rep)
			difference := from.replicas - to.replicas
			if !p.view.hasSpace(from) {
				difference += math.MaxInt / 2
			}
			if difference > gain && to.Pool == from.Pool && goal.replicaOn(from.ID) != nil && p.view.mayMove(goal, from, to) {
				source, target, gain = from, to, difference
			}
		}
	}
	return source, target
}

// stepsTo returns the steps that move each replica of r to the store that it has in goal.
func (v *view) stepsTo(r, goal *Range) []step {
	var adds, removals []step
	joint, ofLeader := step{action: enterJoint}, step{action: enterJoint}
	for i, rep := range r.Desc.Replicas {
		from, to, s := proto.StoreID(rep.StoreId), proto.StoreID(goal.Desc.Replicas[i].StoreId), &joint
		if from == to {
			continue
		}
		if from == r.Leader {
			s = &ofLeader
		}
		s.promote, s.remove = append(s.promote, to), append(s.remove, rep.ReplicaId)
		adds = append(adds, step{action: addLearner, store: to})
		removals = append(removals, step{action: removeLearner, remove: []uint64{rep.ReplicaId}})
	}
	// The leader hands over before it leaves. If no voter that stays can take over, it must wait for the new ones.
	if v.successor(r, joint.remove) != nil {
		joint.promote, joint.remove = append(joint.promote, ofLeader.promote...), append(joint.remove, ofLeader.remove...)
		ofLeader = step{}
	}
	steps := adds
	for _, s := range []step{joint, ofLeader} {
		if len(s.promote) > 0 {
			steps = append(steps, s, step{action: leaveJoint})
		}
	}
	return append(steps, removals...)
}
