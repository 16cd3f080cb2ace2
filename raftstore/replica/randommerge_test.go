package replica

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// merge proposes to merge two neighbours, and disturbs the attempt at a random point. If no neighbours are on the same
// stores, it splits a range first.
func (tr *trial) merge() {
	if tr.chance(60) {
		tr.endFaults(func(activeFault) bool { return true })
		tr.tickSome()
	}
	left, right := tr.chooseNeighbours()
	if left == nil {
		tr.target(func(s *testStore, st *Status) { tr.proposeSplit(s, st) })
		tr.settleFor(3)
		if left, right = tr.chooseNeighbours(); left == nil {
			return
		}
	}
	tr.focus = proto.RangeID(right.RangeId)
	tr.putSome()
	id := proto.RangeID(left.RangeId)
	s := tr.leader(id)
	if tr.focus = id; s == nil {
		return
	}
	tr.next++
	tr.printf("store %d: range %d: proposal %d merges range %d", s.id, id, tr.next, right.RangeId)
	s.core(id).ProposeMerge(id, tr.next, Merge{Epoch: left.Epoch, Right: right})
	tr.disturbMerge(id, proto.RangeID(right.RangeId))
}

// chooseNeighbours returns two ranges that can merge, or nil.
func (tr *trial) chooseNeighbours() (left, right *internalpb.Descriptor) {
	var pairs [][2]*internalpb.Descriptor
	for _, a := range tr.rangeIDs() {
		for _, b := range tr.rangeIDs() {
			if WhyNotMergeable(tr.ranges[a], tr.ranges[b]) == "" {
				pairs = append(pairs, [2]*internalpb.Descriptor{tr.ranges[a], tr.ranges[b]})
			}
		}
	}
	if len(pairs) == 0 {
		return nil, nil
	}
	pair := pick(tr, pairs...)
	return pair[0], pair[1]
}

func (tr *trial) settleFor(ticks int) {
	for range ticks {
		tr.tickAll()
		tr.rounds(roundsMax)
	}
	tr.observe()
}

// disturbMerge runs an attempt in single rounds until it has reached a random point. There it injects a fault, and
// often lets the ranges move on while the fault lasts.
func (tr *trial) disturbMerge(left, right proto.RangeID) {
	anywhere := func(is func(*replica) bool, id proto.RangeID) func() bool {
		return func() bool {
			return slices.ContainsFunc(tr.ids(), func(store proto.StoreID) bool {
				s := tr.stores[store]
				return s.up && s.core(id).replicas[id] != nil && is(s.core(id).replicas[id])
			})
		}
	}
	committing := anywhere(func(r *replica) bool {
		return r.mergeStep.GetStep() == internalpb.MergeCommand_COMMIT && r.state.Merge.GetPhase() == preparing
	}, left)
	reached := pick(tr, committing, committing,
		anywhere(func(r *replica) bool { return r.state.Merge != nil }, left),
		anywhere(func(r *replica) bool { return r.state.Freeze != nil }, right),
		anywhere(func(r *replica) bool { return r.retiring }, left))
	for round := 0; round < 150 && !reached(); round++ {
		if round%15 == 14 {
			tr.tickAll()
		}
		tr.rounds(1)
	}
	tr.rounds(tr.between(0, 3))
	victim := tr.stores[proto.StoreID(pick(tr, tr.ranges[left].Replicas...).StoreId)]
	pick(tr, func() { tr.failStore(victim) }, func() { tr.failStore(victim) }, func() { tr.crash(victim) },
		func() { tr.hold(victim, pick(tr, "log", tr.anyApplies(), "handoff")) },
		func() { tr.silence(pick(tr, left, right)) }, tr.changeLeader, tr.crashAll, func() {})()
	for range pick(tr, 0, 2, 5) {
		tr.settleFor(pick(tr, 1, 12, 35))
		pick(tr, tr.outrunLaggards, tr.outrunLaggards, tr.replaceLaggard, tr.replaceLaggard, tr.split,
			tr.putSome, tr.swapLaggard, func() { tr.target(func(s *testStore, st *Status) { tr.proposeSplit(s, st) }) })()
	}
}

func (tr *trial) crashAll() {
	for _, id := range tr.ids() {
		tr.crash(tr.stores[id])
	}
	tr.endStoreFaults()
}

// absorberOf returns a range that proves that the given one has merged, or nil.
func (tr *trial) absorberOf(id proto.RangeID, start []byte, version uint64) *internalpb.Descriptor {
	for _, other := range tr.rangeIDs() {
		if d := tr.ranges[other]; d.HasAbsorbed(uint64(id), start, version) {
			return d
		}
	}
	return nil
}

// forgetMerged removes the ranges that have merged from trial.ranges.
func (tr *trial) forgetMerged() {
	for _, id := range tr.rangeIDs() {
		d := tr.ranges[id]
		if absorber := tr.absorberOf(id, d.Start, d.Epoch.Version); absorber != nil {
			delete(tr.ranges, id)
			tr.mergedAway[id] = true
			if tr.focus == id {
				tr.focus = proto.RangeID(absorber.RangeId)
			}
		}
	}
}

// tellMerged imitates the placement driver, as tellGone does, for the replicas of ranges that have merged.
func (tr *trial) tellMerged() {
	for _, store := range tr.ids() {
		s := tr.stores[store]
		for _, id := range slices.Sorted(maps.Keys(s.status)) {
			st := s.status[id]
			if s.up && st.LeaderlessTicks >= askAfterTimeouts*tr.cfg.ElectionTicks &&
				tr.absorberOf(id, st.Start, st.Version) != nil {
				s.core(id).Message(&internalpb.RaftMessage{RangeId: uint64(id), ToStore: uint64(store),
					Gone: &internalpb.Gone{NextReplicaId: Merged}})
			}
		}
	}
}

// mergesEnded returns nil if no running store has a replica of a range that has merged, or data outside its replicas,
// and if every attempt has ended that can end. An attempt cannot end while a store of its merged range is down.
func (tr *trial) mergesEnded() error {
	for _, store := range tr.ids() {
		s := tr.stores[store]
		for _, id := range slices.Sorted(maps.Keys(s.status)) {
			st := s.status[id]
			isDown := func(p *internalpb.Replica) bool { return !tr.stores[proto.StoreID(p.StoreId)].up }
			waits := st.Merge.GetPhase() == merged && slices.ContainsFunc(st.Descriptor.Replicas, isDown)
			if s.up && (tr.mergedAway[id] || st.Leads && (st.Frozen || st.Merge != nil && !waits)) {
				return fmt.Errorf("store %d: the merge of range %d has not ended", store, id)
			}
		}
		if !s.up {
			continue
		}
		for row := range bytes.FieldsSeq([]byte(s.data())) {
			key := testKey(string(row))
			if _, free := s.spans.Claim(0, key, append(bytes.Clone(key), 0)); free {
				s.spans.Release(0)
				return fmt.Errorf("store %d: %s is in none of its ranges", store, row)
			}
		}
	}
	return nil
}
