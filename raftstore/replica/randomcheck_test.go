package replica

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// recoveryTicksMax is the time that the ranges get to recover after the last fault: 60 election timeouts.
const recoveryTicksMax = 600

func (tr *trial) rangeIDs() []proto.RangeID { return slices.Sorted(maps.Keys(tr.ranges)) }

// leaders returns the running stores that lead the range in their own opinion.
func (tr *trial) leaders(id proto.RangeID) (leaders []*testStore) {
	for _, store := range tr.ids() {
		if s := tr.stores[store]; s.up && s.status[id].Leads {
			leaders = append(leaders, s)
		}
	}
	return leaders
}

// leader returns the store that leads the range and has applied an entry of its term. It returns nil if there is no
// such store, or if several stores claim to lead.
func (tr *trial) leader(id proto.RangeID) *testStore {
	if l := tr.leaders(id); len(l) == 1 && l[0].status[id].AppliedTerm == l[0].status[id].Term {
		return l[0]
	}
	return nil
}

// observe updates trial.ranges from the statuses of all stores.
func (tr *trial) observe() {
	age := func(d *internalpb.Descriptor) uint64 {
		return d.GetEpoch().GetVersion() + d.GetEpoch().GetConf()
	}
	for _, s := range tr.stores {
		for id, st := range s.status {
			if age(st.Descriptor) > age(tr.ranges[id]) && !tr.mergedAway[id] {
				tr.ranges[id] = st.Descriptor
			}
		}
	}
	tr.forgetMerged()
}

// tellGone imitates the placement driver: it sends a Gone message to each replica that has been without a leader for
// long, and that the newest descriptor of its range no longer lists.
func (tr *trial) tellGone() {
	for _, id := range tr.rangeIDs() {
		d := tr.ranges[id]
		for _, store := range tr.ids() {
			s := tr.stores[store]
			st := s.status[id]
			replica := uint64(st.Replica)
			removed := replica < d.NextReplicaId && replicaByID(d, replica) == nil
			if s.up && removed && st.LeaderlessTicks >= askAfterTimeouts*tr.cfg.ElectionTicks {
				tr.printf("store %d: range %d: replica %d gets Gone", store, id, replica)
				s.core(id).Message(&internalpb.RaftMessage{
					RangeId: d.RangeId, ToStore: uint64(store), ToReplica: replica,
					Gone: &internalpb.Gone{NextReplicaId: replica + 1}})
			}
		}
	}
}

// soleHolder returns the store of a voter that is the only one with the data of some range, or nil. The loss of that
// store is the most likely to do harm.
func (tr *trial) soleHolder() *testStore {
	for _, id := range tr.rangeIDs() {
		at, _ := positions(tr.ranges[id])
		holders := map[*testStore]bool{}
		for _, p := range tr.ranges[id].Replicas {
			s := tr.stores[proto.StoreID(p.StoreId)]
			for _, st := range s.status {
				if st.Descriptor == nil || p.Role == internalpb.ReplicaRole_LEARNER {
					continue
				}
				if start, end := positions(st.Descriptor); start <= at && at < end {
					holders[s] = true
				}
			}
		}
		if len(holders) == 1 {
			return slices.Collect(maps.Keys(holders))[0]
		}
	}
	return nil
}

func (tr *trial) restartAll() {
	for _, id := range tr.ids() {
		if s := tr.stores[id]; !s.up {
			s.must(s.boot())
		}
	}
}

// finish ends all faults, and destroys one store if trial.losesStore is set. Then it ticks until the ranges have
// recovered, and checks their data.
func (tr *trial) finish() error {
	lost := tr.soleHolder()
	tr.endFaults(func(activeFault) bool { return true }) // delivers no message and writes nothing
	if tr.losesStore {
		if lost == nil {
			lost = pick(tr, append(tr.leaders(tr.focus), tr.anyStore())...)
		}
		tr.printf("store %d is destroyed", lost.id)
		lost.crash(0)
	}
	tr.wire = append(tr.wire, tr.late...)
	tr.printf("the faults have ended")
	tr.printReplicas()
	if tr.chance(50) {
		if err := tr.outage(); err != nil {
			return err
		}
	}
	if err := tr.tickUntil(tr.recovered); err != nil {
		return err
	}
	return tr.checkData()
}

// tickUntil ticks until check returns nil. It passes check the puts that were proposed since the call.
func (tr *trial) tickUntil(check func([]*put) error) (err error) {
	firstPut := len(tr.puts)
	for range recoveryTicksMax {
		tr.tickAll()
		tr.stabilize()
		tr.observe()
		if tr.err != nil {
			return tr.err
		}
		if err = check(tr.puts[firstPut:]); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%d ticks after the last fault: %w", recoveryTicksMax, err)
}

// outage stops more stores for a while. Meanwhile each range must accept a write if a quorum of its voters is up,
// even if other ranges have no quorum (I18, I20).
func (tr *trial) outage() error {
	stopped := tr.chooseOutage()
	for _, s := range stopped {
		tr.printf("store %d stops for a while", s.id)
		s.crash(s.disk.Unsynced())
	}
	err := tr.tickUntil(func(puts []*put) (err error) {
		for _, id := range tr.rangeIDs() {
			if tr.mustServe(tr.ranges[id]) {
				err = errors.Join(err, tr.serves(id, puts))
			}
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("during an outage: %w", err)
	}
	for _, s := range stopped {
		s.must(s.boot())
	}
	return nil
}

// chooseOutage returns a few running stores. It prefers stores without which some ranges have a quorum and others none.
func (tr *trial) chooseOutage() (stores []*testStore) {
	for range 20 {
		stores = nil
		for range tr.between(1, 2) {
			if s := tr.anyStore(); s.up && !slices.Contains(stores, s) {
				stores = append(stores, s)
			}
		}
		hasQuorum := map[bool]bool{}
		for _, d := range tr.ranges {
			hasQuorum[quorum(d, func(p *internalpb.Replica) bool {
				s := tr.stores[proto.StoreID(p.StoreId)]
				return s.up && !slices.Contains(stores, s)
			})] = true
		}
		if len(hasQuorum) > 1 {
			break
		}
	}
	return stores
}

// mustServe reports whether a quorum of d is up, and a running member has applied the membership of d (I18).
func (tr *trial) mustServe(d *internalpb.Descriptor) bool {
	store := func(p *internalpb.Replica) *testStore { return tr.stores[proto.StoreID(p.StoreId)] }
	knows := func(p *internalpb.Replica) bool {
		known := store(p).status[proto.RangeID(d.RangeId)].Descriptor
		return store(p).up && known.GetEpoch().GetConf() == d.Epoch.Conf
	}
	return quorum(d, func(p *internalpb.Replica) bool { return store(p).up }) &&
		slices.ContainsFunc(d.Replicas, knows)
}

// serves returns nil if the range has a leader and has applied one of the given puts. It proposes another put if the
// leader needs one.
func (tr *trial) serves(id proto.RangeID, puts []*put) error {
	leader := tr.leader(id)
	if leader == nil {
		return fmt.Errorf("range %d has no leader", id)
	}
	if !slices.ContainsFunc(puts, func(p *put) bool { return p.to == id && p.verdict == Applied }) {
		tr.put(leader, new(leader.status[id]))
		return fmt.Errorf("range %d accepts no write", id)
	}
	return nil
}

// recovered returns nil if the ranges cover all keys, and each range serves and has no running member that lags.
func (tr *trial) recovered(puts []*put) error {
	var errs []error
	covered := 0
	for _, id := range tr.rangeIDs() {
		start, end := positions(tr.ranges[id])
		covered += end - start
		if err := tr.serves(id, puts); err != nil {
			errs = append(errs, err)
			continue
		}
		st := tr.leader(id).status[id]
		for _, p := range st.Descriptor.Replicas {
			s := tr.stores[proto.StoreID(p.StoreId)]
			if s.up && s.status[id].Applied != st.Applied {
				errs = append(errs, fmt.Errorf("range %d lags on store %d", id, s.id))
			}
		}
	}
	if tr.merges {
		errs = append(errs, tr.mergesEnded())
	}
	if covered != positionsMax {
		errs = append(errs, fmt.Errorf("ranges cover %d of %d positions", covered, positionsMax))
	}
	return errors.Join(errs...)
}

// checkData checks that the leader of each range has every applied put and no refused one (I10), and that all running
// members have the same data.
func (tr *trial) checkData() error {
	for _, id := range tr.rangeIDs() {
		d, leader := tr.ranges[id], tr.leader(id)
		inRange := func(key string) bool {
			k := string(testKey(key))
			return string(d.Start) <= k && k < string(d.End)
		}
		rows := func(s *testStore) []string {
			all := strings.Fields(s.data())
			return slices.DeleteFunc(all, func(row string) bool { return !inRange(row) })
		}
		want := rows(leader)
		for _, p := range tr.puts {
			if !inRange(p.key) || p.verdict == 0 || p.verdict == Unknown {
				continue
			}
			if found := slices.Contains(want, p.key+"="+p.key); found != (p.verdict == Applied) {
				return fmt.Errorf("range %d: put %s: applied=%v, but on store %d: found=%v",
					id, p.key, !found, leader.id, found)
			}
		}
		for _, p := range d.Replicas {
			if s := tr.stores[proto.StoreID(p.StoreId)]; s.up && !slices.Equal(rows(s), want) {
				return fmt.Errorf("range %d: store %d has %v, but the leader on store %d has %v",
					id, s.id, rows(s), leader.id, want)
			}
		}
	}
	return tr.err
}

// printReplicas adds the state of the replicas on all running stores to the events.
func (tr *trial) printReplicas() {
	for _, store := range tr.ids() {
		s := tr.stores[store]
		for _, id := range slices.Sorted(maps.Keys(s.status)) {
			r := s.core(id).replicas[id]
			if !s.up || r == nil {
				continue
			}
			text := "not initialised"
			if r.stored.Desc != nil {
				text = describe(r.stored.Desc)
			}
			tr.printf("store %d: range %d: replica %d, %v in term %d: %s",
				store, id, r.replicaID, r.raftStatus.RaftState, r.currentTerm(), text)
			tr.printf("  applied %d of %d, log (%d,%d]", r.stored.AppliedIndex,
				r.raftStatus.HardState.GetCommit(), r.log.truncated.Index, r.log.last)
		}
	}
}
