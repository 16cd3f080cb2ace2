package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// replicaChecker sees the state of all replicas and fails the run if they contradict each other. It checks:
//
//   - a term has at most one leader, and that leader has every entry that was committed before its election
//   - committed entries are the same on all replicas, and a write's entry has the term in which it was evaluated
//   - while a store has a lease on a range, no other store leads a range with any of the same keys
//   - replicas of a range are identical at the same applied index, as read back from their engines
//   - no entry is truncated before it is applied, and commit and applied indexes never go back while a process lives
//   - a removed replica does not come back while its store's process lives
//   - the key spans of the replicas on a store do not overlap
type replicaChecker struct {
	c       *cluster
	leaders map[[2]uint64]proto.StoreID // the leader, by range and term
	hashes  map[hashKey]hashSeen        // the first hash seen for each log entry and replica state
	removed map[replicaOfProcess]bool   // replicas that were removed

	terms         map[proto.RangeID]uint64 // the greatest term that has had a leader
	committed     map[proto.RangeID]uint64 // the greatest commit index of any replica
	leaderApplied map[proto.RangeID]uint64 // the greatest index that a leader has applied
	probeCommits  []uint64                 // the range's commit index at each call of probeRead
}

// hashKey identifies the data that a hash covers. If checker is LogMatching, that is a log entry. If it is
// ReplicaEquality, that is the replica's state after applying the entry.
type hashKey struct {
	checker string
	id      proto.RangeID
	index   uint64
}

// hashSeen is a hash, with the store on which it was first computed and the time.
type hashSeen struct {
	hash  uint64
	store proto.StoreID
	at    int64
}

// compareEvery limits the cost of comparing replicas: they are hashed only at applied indexes that are multiples of it.
const compareEvery = 4

// replicaOfProcess identifies a replica within one process. The removal of a replica is not synced, so after a crash
// the replica may legally be back in the next process.
type replicaOfProcess struct {
	process *front // each process has a front of its own
	id      proto.RangeID
	replica proto.ReplicaID
}

func newReplicaChecker(c *cluster) *replicaChecker {
	return &replicaChecker{leaders: map[[2]uint64]proto.StoreID{}, hashes: map[hashKey]hashSeen{},
		c: c, removed: map[replicaOfProcess]bool{}, terms: map[proto.RangeID]uint64{},
		committed: map[proto.RangeID]uint64{}, leaderApplied: map[proto.RangeID]uint64{}}
}

// checkStatus checks a status that a replica on store s has published.
func (o *replicaChecker) checkStatus(s *store, st *replica.Status) {
	prev := cmp.Or(s.status[st.Range], &replica.Status{}) // empty after a boot
	if st.Removed {
		o.c.count("replicas removed")
		if prev.Descriptor != nil {
			o.removed[replicaOfProcess{s.front, st.Range, prev.Replica}] = true
		}
		return
	}
	if o.removed[replicaOfProcess{s.front, st.Range, st.Replica}] {
		o.c.k.failCheck(Tombstones, "store %d: replica %d of range %d was removed, and is back",
			s.id, st.Replica, st.Range)
	}
	o.checkLog(s, prev, st)
	o.c.k.mix(st.Applied)
	o.c.k.mix(st.Term)
	if st.Leads {
		o.checkLeader(s, st)
	}
	if st.FirstIndex > st.Applied+1 {
		o.c.k.failCheck(LogPlace, "store %d: range %d has applied %d, but its log begins at %d",
			s.id, st.Range, st.Applied, st.FirstIndex)
	}
	if st.Applied < prev.Applied {
		o.c.k.failCheck(LogPlace, "store %d: the applied index of range %d went back from %d to %d",
			s.id, st.Range, prev.Applied, st.Applied)
	} else if st.Applied > prev.Applied {
		o.maybeCompare(s, st.Range)
	}
}

// checkLeader checks that a term has only one leader, and that a new leader supersedes no lease that is still valid.
func (o *replicaChecker) checkLeader(s *store, st *replica.Status) {
	term := [2]uint64{uint64(st.Range), st.Term}
	switch known, ok := o.leaders[term]; {
	case !ok:
		o.leaders[term] = s.id
		o.c.count("leaders")
		o.c.nemesis.crashPoint(s, "leads")
		o.c.k.logf("store %d leads range %d in term %d", s.id, st.Range, st.Term)
		for _, other := range o.c.stores {
			o.checkLeases(other, other.ranges(), leaderStatus{st, s})
		}
	case known != s.id:
		o.c.k.failCheck(OneLeader, "range %d has two leaders in term %d: stores %d and %d",
			st.Range, st.Term, known, s.id)
	}
}

// maybeCompare calls compareState if the replica still exists, and its applied index is a multiple of compareEvery.
// During an ingest, its data may be ahead of that index.
func (o *replicaChecker) maybeCompare(s *store, id proto.RangeID) {
	state, err := replica.ReadState(s.engine, id)
	if err == nil && state.AppliedIndex%compareEvery == 0 && !replica.IsIngesting(state) {
		o.compareState(s, state)
	}
}

// compareState compares a replica's data and state with those of other replicas at the same applied index. It returns
// the size of the replica's data: the sum of the lengths of its keys and values.
func (o *replicaChecker) compareState(s *store, state *internalpb.RangeState) (size int64) {
	h, row := xxhash.New(), storage.Batch{}
	for key, value := range s.rows(keys.DataSpan(state.Desc.Start, state.Desc.End)) {
		row.Reset()
		row.Set(key, value) // the encoding includes the lengths, so rows cannot run together
		h.Write(row.Bytes())
		size += int64(len(key) + len(value))
	}
	if state = replica.Replicated(state); state == nil {
		return size
	}
	h.Write(marshal(state))
	id := hashKey{ReplicaEquality, proto.RangeID(state.Desc.RangeId), state.AppliedIndex}
	if o.compareHash(s, id, h.Sum64()) {
		o.c.count("comparisons of replicas")
	}
	return size
}

// compareHash fails the run if hash differs from the hash recorded for key. If none is recorded yet, it records hash
// and returns false.
func (o *replicaChecker) compareHash(s *store, key hashKey, hash uint64) (compared bool) {
	was, compared := o.hashes[key]
	if !compared {
		o.hashes[key] = hashSeen{hash, s.id, o.c.k.now}
	} else if was.hash != hash {
		o.c.k.failCheck(key.checker, "range %d at index %d: store %d differs from store %d at %.6fs",
			key.id, key.index, s.id, was.store, float64(was.at)/1e9)
	}
	return compared
}

// checkedSpans is a SpanTable that checks after each change that no two ranges on the store overlap.
type checkedSpans struct {
	*replica.SpanTable
	s    *store
	held map[proto.RangeID]*internalpb.Descriptor // the span of each range; only Start and End are set
}

func newCheckedSpans(s *store) *checkedSpans {
	return &checkedSpans{replica.NewSpanTable(), s, map[proto.RangeID]*internalpb.Descriptor{}}
}

// Set implements replica.Spans.
func (t *checkedSpans) Set(id proto.RangeID, start, end []byte) {
	t.SpanTable.Set(id, start, end)
	t.record(id, start, end)
}

// Split implements replica.Spans.
func (t *checkedSpans) Split(left, right proto.RangeID, key []byte) {
	t.SpanTable.Split(left, right, key)
	whole := t.held[left]
	t.record(left, whole.GetStart(), key)
	if right != 0 {
		t.record(right, key, whole.GetEnd())
	}
}

// Remove implements replica.Spans.
func (t *checkedSpans) Remove(id proto.RangeID) {
	t.SpanTable.Remove(id)
	delete(t.held, id)
}

// record notes the new span of a range, and fails the run if it overlaps the span of another range.
func (t *checkedSpans) record(id proto.RangeID, start, end []byte) {
	t.held[id] = &internalpb.Descriptor{Start: start, End: end}
	for _, other := range slices.Sorted(maps.Keys(t.held)) {
		if other != id && overlap(t.held[id], t.held[other]) {
			t.s.c.k.failCheck(Spans, "store %d: ranges %d and %d overlap", t.s.id, id, other)
		}
	}
}

// whyNotConverged returns why the cluster has not converged, or "". In a converged cluster, every range has a leader
// and the full number of replicas, each replica has applied the whole log, and stores hold no other replicas.
func (o *replicaChecker) whyNotConverged() string {
	var led []*internalpb.Descriptor
	surplus := 0 // replicas on the stores, minus replicas in the leaders' descriptors
	for _, l := range o.c.leaders() {
		if why := o.whyRangeNotConverged(l); why != "" {
			return fmt.Sprintf("range %d: %s", l.Range, why)
		}
		led, surplus = append(led, l.Descriptor), surplus-len(l.Descriptor.Replicas)
	}
	slices.SortFunc(led, func(a, b *internalpb.Descriptor) int {
		return bytes.Compare(a.Start, b.Start)
	})
	if !coverAll(led) {
		return fmt.Sprintf("the ranges with a leader do not cover each key exactly once: %v", led)
	}
	for _, s := range o.c.remaining() {
		if !s.up {
			return fmt.Sprintf("store %d is not running", s.id)
		}
		// The right-hand side of a split is in the engine before its replica starts and has a status.
		if ids, err := replica.Ranges(s.engine); err != nil || len(ids) > len(s.status) {
			return fmt.Sprintf("store %d has not started all of the ranges %v: %v", s.id, ids, err)
		}
		surplus += len(s.status)
	}
	if surplus != 0 {
		return fmt.Sprintf("stores hold %d replicas too many", surplus)
	}
	return ""
}

// coverAll tells whether the ranges, in the given order, cover the whole key space without gaps or overlaps.
func coverAll(ranges []*internalpb.Descriptor) bool {
	var next []byte
	for i, d := range ranges {
		if !bytes.Equal(d.Start, next) || (len(d.End) == 0) != (i == len(ranges)-1) {
			return false
		}
		next = d.End
	}
	return len(ranges) > 0
}

// whyRangeNotConverged returns why the range of l has not converged, or "" if it has.
func (o *replicaChecker) whyRangeNotConverged(l leaderStatus) string {
	if why := whyStillMerging(l.Status); why != "" {
		return why
	}
	if replica.InJoint(l.Descriptor) || len(l.Descriptor.Replicas) != o.c.policies.wanted(l.Descriptor) {
		return fmt.Sprintf("has %d replicas", len(l.Descriptor.Replicas))
	}
	for _, p := range l.Descriptor.Replicas {
		s := o.c.store(proto.StoreID(p.StoreId))
		st := s.status[l.Range]
		switch {
		case p.Role != internalpb.ReplicaRole_VOTER:
			return fmt.Sprintf("replica %d is %s", p.ReplicaId, p.Role)
		case st == nil || uint64(st.Replica) != p.ReplicaId || st.Descriptor == nil:
			return fmt.Sprintf("replica %d is not on store %d", p.ReplicaId, p.StoreId)
		case st.Term != l.Term || st.Applied != l.LastIndex || st.Commit != l.LastIndex || st.LastIndex != l.LastIndex:
			return fmt.Sprintf("replica %d has applied/commit/last index %d/%d/%d in term %d; "+
				"the leader has last index %d in term %d",
				p.ReplicaId, st.Applied, st.Commit, st.LastIndex, st.Term, l.LastIndex, l.Term)
		}
	}
	return ""
}

// checkFinal compares all replicas of all ranges, and the recorded sizes of all ranges with the sizes of their data. It
// also checks that stores hold no data outside of their ranges.
func (o *replicaChecker) checkFinal() {
	var recorded, held int64
	for _, l := range o.c.leaders() {
		for _, p := range l.Descriptor.Replicas {
			s := o.c.store(proto.StoreID(p.StoreId))
			state, err := replica.ReadState(s.engine, l.Range)
			if err != nil {
				o.c.k.failCheck(FinalRead, "store %d: final read of range %d: %w", s.id, l.Range, err)
			} else if size := o.compareState(s, state); s == l.store {
				recorded, held = recorded+state.Bytes, held+size
			}
		}
	}
	if recorded != held {
		o.c.k.failCheck(Sizes,
			"ranges hold %d bytes but record a size of %d: a command was applied twice or not at all",
			held, recorded)
	}
	for _, s := range o.c.remaining() {
		if s.corrupted {
			o.c.k.failCheck(Rot, "store %d: a flipped bit was not detected", s.id)
		}
		ranges := s.ranges()
		for row := range s.rows(keys.DataSpan(nil, nil)) {
			key, _ := parseData(row)
			if !slices.ContainsFunc(ranges, func(id proto.RangeID) bool {
				d := s.status[id].Descriptor
				return d != nil && keys.Within(key, d.Start, d.End)
			}) {
				o.c.k.failCheck(Leftovers, "store %d holds %q, which is in none of its ranges", s.id, key)
			}
		}
	}
}
