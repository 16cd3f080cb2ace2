package replica

import (
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// activeFault is a fault of a trial that has begun and not yet ended.
type activeFault struct {
	name  string
	store proto.StoreID // 0: the fault concerns a range
	since int           // the value of trial.begun when the fault began
	until int           // the step at which the fault ends
	undo  func()
}

// ambush makes a store fail after it has stored a split or a change of membership, and before it learns of the commit.
type ambush struct {
	store   *testStore
	rangeID proto.RangeID
	index   uint64
	since   int // the value of trial.begun when the ambush was set
}

// begin records a fault, and chooses its duration. Some faults last long, so that a store falls far behind.
func (tr *trial) begin(name string, store proto.StoreID, undo func()) {
	if store != 0 {
		name = fmt.Sprintf("store %d: %s", store, name)
	}
	tr.printf("%s begins", name)
	until := tr.step + tr.between(1, pick(tr, 5, 20, 60))
	tr.faults = append(tr.faults, activeFault{name, store, tr.begun, until, undo})
	tr.begun++
}

func (tr *trial) endFaults(match func(activeFault) bool) {
	tr.faults = slices.DeleteFunc(tr.faults, func(f activeFault) bool {
		if !match(f) {
			return false
		}
		tr.printf("%s ends", f.name)
		f.undo()
		return true
	})
}

func (tr *trial) endStoreFaults() { tr.endFaults(func(f activeFault) bool { return f.store != 0 }) }

func (tr *trial) failAnyStore() { tr.failStore(tr.anyStore()) }

// swapLaggard lets the stores that lag catch up, while a follower of the range in focus falls behind.
func (tr *trial) swapLaggard() {
	tr.endStoreFaults()
	for range 3 {
		s := tr.stores[proto.StoreID(pick(tr, tr.ranges[tr.focus].Replicas...).StoreId)]
		if s != tr.leader(tr.focus) {
			tr.failStore(s)
			return
		}
	}
}

// failStore crashes a store, or keeps messages from reaching it.
func (tr *trial) failStore(s *testStore) {
	if !s.up {
		return
	}
	var in, out [][2]proto.StoreID
	for _, id := range tr.ids() {
		in, out = append(in, [2]proto.StoreID{id, s.id}), append(out, [2]proto.StoreID{s.id, id})
	}
	switch tr.rand.IntN(5) {
	case 0, 1:
		tr.crash(s)
	case 2:
		tr.block("isolation", s.id, tr.cut, append(in, out...))
	case 3:
		tr.block("cut of incoming links", s.id, tr.cut, in)
	case 4:
		tr.block("muting of incoming links", s.id, tr.muted, in)
	}
}

// crash loses all, some or none of the store's unsynced writes. The store restarts when the fault ends.
func (tr *trial) crash(s *testStore) {
	if s.up {
		s.crash(pick(tr, 0, tr.between(0, s.disk.Unsynced()), s.disk.Unsynced()))
		tr.begin("crash", s.id, func() { s.must(s.boot()) })
	}
}

// block adds links to blocked, which is world.cut or world.muted, until the fault ends.
func (tr *trial) block(
	name string, store proto.StoreID, blocked map[[2]proto.StoreID]bool, links [][2]proto.StoreID,
) {
	for _, link := range links {
		blocked[link] = true
	}
	tr.begin(name, store, func() {
		for _, link := range links {
			delete(blocked, link)
		}
	})
}

func (tr *trial) cutLink() {
	if from, to := tr.anyStore().id, tr.anyStore().id; from != to {
		name := fmt.Sprint("cut of the link to store ", to)
		tr.block(name, from, tr.cut, [][2]proto.StoreID{{from, to}})
	}
}

func (tr *trial) holdWork() { tr.hold(tr.anyStore(), pick(tr, "log", tr.anyApplies(), "handoff")) }

// anyApplies names the applies of both cores, or those of one, which the other core's then overtake.
func (tr *trial) anyApplies() string { return pick(tr, "apply", applierOf(0), applierOf(1)) }

func (tr *trial) hold(s *testStore, kind string) {
	s.held[kind] = true
	tr.begin("hold of "+kind+" work", s.id, func() { delete(s.held, kind) })
}

func (tr *trial) holdAnySnapshots() { tr.holdSnapshots(pick(tr, tr.rangeIDs()...)) }

// holdSnapshots holds back the range snapshots of one range on all stores, usually for a long time.
func (tr *trial) holdSnapshots(id proto.RangeID) {
	tr.heldSnaps[id] = true
	name := fmt.Sprint("hold of the snapshots of range ", id)
	tr.begin(name, 0, func() { delete(tr.heldSnaps, id) })
	tr.faults[len(tr.faults)-1].until += pick(tr, 0, 50, 200)
}

func (tr *trial) silenceAnyRange() { tr.silence(pick(tr, tr.rangeIDs()...)) }

// silence loses all messages of one range.
func (tr *trial) silence(id proto.RangeID) {
	tr.silent = id
	tr.begin(fmt.Sprint("silence of range ", id), 0, func() { tr.silent = 0 })
}

// strandLaggard splits a range, perhaps several times, while one of its stores has failed. Then it moves some of the
// ranges, so that they no longer have their quorums at the same times. The store returns to a silent range (I20).
func (tr *trial) strandLaggard() {
	if len(tr.ranges) >= tr.rangesMax {
		return
	}
	old, all := tr.focus, func(activeFault) bool { return true }
	tr.endFaults(all)
	tr.swapLaggard()
	if len(tr.faults) == 0 {
		return
	}
	laggard := uint64(tr.faults[0].store)
	for i := range tr.between(2, 5) {
		tr.focus = pick(tr, append(tr.rangeIDs(), old)...)
		if i == 0 {
			tr.focus = old
		}
		for n := 0; n < 30 && tr.leader(tr.focus) == nil; n++ {
			tr.tickAll()
			tr.rounds(roundsMax)
		}
		tr.putSome()
		if s := tr.leader(tr.focus); s != nil && (i == 0 || tr.chance(40)) {
			tr.proposeSplit(s, new(s.status[tr.focus]))
		} else if other := pick(tr, tr.ranges[tr.focus].Replicas...).StoreId; other != laggard {
			tr.replace(other)
		}
		tr.tickSome()
		tr.rounds(roundsMax)
		tr.observe()
	}
	if tr.chance(50) {
		tr.lastStep = tr.step
		return
	}
	tr.endFaults(all)
	tr.silence(old)
}

// disturbMessage loses, delays, duplicates or delivers a single message, or sends a delayed one.
func (tr *trial) disturbMessage() {
	if len(tr.late) > 0 && tr.chance(30) {
		i := tr.rand.IntN(len(tr.late))
		tr.wire = append(tr.wire, tr.late[i])
		tr.late = slices.Delete(tr.late, i, i+1)
	}
	if len(tr.wire) == 0 {
		return
	}
	i := tr.rand.IntN(len(tr.wire))
	m, action := tr.wire[i], pick(tr, "lost", "delayed", "duplicated", "delivered")
	tr.printf("range %d: a message from store %d to %d is %s",
		m.RangeId, m.FromStore, m.ToStore, action)
	if action != "duplicated" {
		tr.wire = slices.Delete(tr.wire, i, i+1)
	}
	switch action {
	case "delayed", "duplicated":
		tr.late = append(tr.late, m)
	case "delivered":
		others := tr.wire
		tr.wire = append(others[:0:0], m)
		tr.deliver()
		tr.wire = append(others, tr.wire...)
	}
}

// followChange follows the proposal of a split or a change of membership on s. If the leader has accepted the
// proposal, followChange sets ambushes for the entry, and often continues with an aftermath.
func (tr *trial) followChange(s *testStore, st *Status, isSplit bool) {
	proposal := tr.next
	tr.collect()
	r := s.core(st.Range).replicas[st.Range]
	if r == nil || r.changeID != proposal {
		return
	}
	tr.focus, tr.ambushes = st.Range, nil
	percent := pick(tr, 30, 60, 100)
	for _, p := range st.Descriptor.Replicas {
		victim := tr.stores[proto.StoreID(p.StoreId)]
		if tr.chance(percent) && (victim != s || tr.chance(10)) {
			tr.ambushes = append(tr.ambushes, ambush{victim, st.Range, r.log.last, tr.begun})
		}
	}
	if len(tr.ambushes) == 0 || tr.inAftermath || tr.chance(20) {
		return
	}
	if tr.chance(25) {
		tr.outrunLeader(s, st)
	}
	tr.aftermath(s, isSplit)
}

// outrunLeader lets the followers store a put behind the leader's last entry, while the leader stores only that entry.
// Then the leader crashes, so its log is shorter than theirs.
func (tr *trial) outrunLeader(s *testStore, st *Status) {
	tr.hold(s, "log")
	tr.put(s, st)
	tr.collect()
	tr.rounds(roundsMax)
	if s.up && len(s.logs) > 0 {
		s.write(&s.logs)
		tr.rounds(roundsMax)
	}
	tr.crash(s)
}

// aftermath runs a few steps on the range in focus while the faults of the ambushes last. The random steps may end
// right after it, so that the recovery starts with replicas that disagree about the descriptor.
func (tr *trial) aftermath(leader *testStore, isSplit bool) {
	tr.inAftermath = true
	tr.rounds(roundsMax)
	tr.putSome()
	if isSplit && tr.chance(70) {
		// The ambushed stores return after the left-hand side has moved on without them (I19).
		tr.outrunLaggards()
		pick(tr, tr.changeLeader, tr.changeLeader, tr.replaceLaggard)()
		tr.outrunLaggards()
		tr.endStoreFaults()
		tr.outrunLaggards()
	}
	for range pick(tr, 0, 0, 0, 1, 3) {
		tr.collect()
		tr.rounds(roundsMax)
		pick(tr, tr.outrunLaggards, tr.swapLaggard, tr.changeLeader, tr.split, tr.change,
			func() { tr.failStore(leader) })()
	}
	tr.collect()
	tr.rounds(roundsMax)
	tr.inAftermath = false
	tr.observe()
	if tr.disagree(tr.focus) && tr.chance(40) {
		tr.lastStep = tr.step
	} else if tr.chance(50) {
		tr.endStoreFaults()
	}
}

// disagree reports whether the range is in a joint configuration on one store, and not on another.
func (tr *trial) disagree(id proto.RangeID) bool {
	joint := map[bool]bool{}
	for _, s := range tr.stores {
		if d := s.status[id].Descriptor; d != nil {
			joint[InJoint(d)] = true
		}
	}
	return len(joint) > 1
}

// changeLeader transfers the range in focus to a replica that has the whole log. The new leader does not know how much
// of the log the laggards have, so its heartbeats cannot tell them of any commit.
func (tr *trial) changeLeader() {
	s := tr.leader(tr.focus)
	if s == nil {
		return
	}
	st := s.status[tr.focus]
	for _, pr := range s.core(st.Range).Progress(st.Range) {
		if to := proto.ReplicaID(pr.ReplicaId); to != st.Replica && pr.Match >= st.Commit {
			tr.printf("store %d: range %d: transfer to replica %d", s.id, st.Range, to)
			s.core(st.Range).TransferLeader(st.Range, to)
			return
		}
	}
}

// replaceLaggard tries to move a replica of the range in focus from a failed store to another one.
func (tr *trial) replaceLaggard() {
	if i := slices.IndexFunc(tr.faults, func(f activeFault) bool { return f.store != 0 }); i >= 0 {
		tr.replace(uint64(tr.faults[i].store))
	}
}

// replace tries to move the replica of the range in focus from the given store to another one.
func (tr *trial) replace(store uint64) {
	for range 10 {
		s := tr.leader(tr.focus)
		if s == nil {
			return
		}
		st := s.status[tr.focus]
		old := replicaOnStore(st.Descriptor, store)
		if old == nil {
			return
		}
		for range 20 {
			step := tr.chooseChange(s, &st)
			if step.GetLeaveJoint() || step.GetAddLearnerStore() != 0 ||
				step.GetRemoveLearnerReplica() == old.ReplicaId ||
				slices.Contains(step.GetEnterJoint().GetRemoveReplicas(), old.ReplicaId) {
				tr.proposeChange(s, &st, step)
				break
			}
		}
		tr.tickAll()
		tr.rounds(roundsMax)
	}
}

// outrunLaggards writes and ticks until the leader has probably truncated the entries that lagging replicas need.
func (tr *trial) outrunLaggards() {
	for range tr.cfg.ElectionTicks + 2 {
		if s := tr.leader(tr.focus); s != nil {
			tr.put(s, new(s.status[tr.focus]))
		}
		tr.tickAll()
		tr.rounds(roundsMax)
	}
}

// triggerAmbushes fails the stores that have just stored the entry of their ambush.
func (tr *trial) triggerAmbushes() {
	tr.ambushes = slices.DeleteFunc(tr.ambushes, func(a ambush) bool {
		r := a.store.core(a.rangeID).replicas[a.rangeID]
		if !a.store.up || r == nil || r.log.last < a.index || len(r.logWrites) > 0 {
			return false
		}
		if r.raftStatus.HardState.GetCommit() >= a.index {
			// It is too late to hide the commit, but the apply can still be delayed.
			if tr.chance(20) {
				tr.hold(a.store, pick(tr, tr.anyApplies(), "handoff"))
			}
			return true
		}
		tr.printf("store %d: range %d: ambush at index %d", a.store.id, a.rangeID, a.index)
		if tr.chance(80) { // stores that have lagged for a while take its place in the quorum
			tr.endFaults(func(f activeFault) bool { return f.store != 0 && f.since < a.since })
		}
		tr.failStore(a.store)
		return true
	})
}
