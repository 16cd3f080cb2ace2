package sim

import (
	"bytes"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// checkRenewedLeases is called when s has renewed its leases. It fails the run if one of these leases covers keys that
// have a newer leader on another store.
func (o *replicaChecker) checkRenewedLeases(s *store) {
	held := slices.DeleteFunc(s.ranges(), func(id proto.RangeID) bool { return !s.status[id].Leads })
	for _, other := range o.c.stores {
		for _, id := range other.ranges() {
			o.checkLeases(s, held, leaderStatus{other.status[id], other})
		}
	}
}

// checkLeases fails the run if holder has a lease on one of the ranges ids, and l supersedes that lease. To supersede a
// lease, l must be on another running store and lead either the same range in a later term, or an overlapping range
// that results from a later split.
func (o *replicaChecker) checkLeases(holder *store, ids []proto.RangeID, l leaderStatus) {
	if holder == l.store || !holder.up || !l.store.up || !l.Leads || l.Descriptor == nil {
		return
	}
	for _, id := range ids {
		term, ok := holder.front.calls.Lease(id)
		if !ok {
			continue
		}
		superseded := l.Term > term
		if d := holder.status[id].Descriptor; l.Range != id {
			superseded = overlap(d, l.Descriptor) && l.Descriptor.Epoch.Version > d.Epoch.Version
		}
		if superseded {
			o.c.k.failCheck(Leases,
				"store %d has a lease on range %d in term %d, and store %d leads range %d in term %d",
				holder.id, id, term, l.store.id, l.Range, l.Term)
		}
	}
}

func overlap(a, b *internalpb.Descriptor) bool {
	return (len(a.End) == 0 || bytes.Compare(b.Start, a.End) < 0) &&
		(len(b.End) == 0 || bytes.Compare(a.Start, b.End) < 0)
}

// checkLeaseIndex fails the run if a store has a lease before it has applied all entries that earlier leaders applied.
// Those leaders may have acknowledged the writes in these entries, so a read under the lease would be stale.
func (o *replicaChecker) checkLeaseIndex(s *store, st *replica.Status) {
	if !st.Leads {
		return
	}
	if answered := o.leaderApplied[st.Range]; st.Applied >= answered {
		o.leaderApplied[st.Range] = st.Applied
	} else if _, ok := s.front.calls.Lease(st.Range); ok {
		o.c.k.failCheck(Reads, "store %d has a lease on range %d at index %d, but a leader applied %d",
			s.id, st.Range, st.Applied, answered)
	}
}

// firstProbeReadID is the id of the first read of probeRead. The production code uses lower ids for its reads.
const firstProbeReadID = 1 << 62

// probeRead asks a leader to confirm an extra read by a quorum round. Leaders answer most reads of clients under a
// lease, so quorum rounds would otherwise rarely be tested. The name is unrelated to the probes of package fault.
func (o *replicaChecker) probeRead(s *store, id proto.RangeID) {
	read := firstProbeReadID + uint64(len(o.probeCommits))
	o.probeCommits = append(o.probeCommits, o.committed[id])
	s.withCore(id, func(c *replica.Core) { c.Read(id, read) })
}

// checkRead fails the run if s confirms a read of probeRead without having applied all entries that were committed when
// the read began.
func (o *replicaChecker) checkRead(s *store, r *replica.ReadOutcome) {
	if st := s.status[r.Range]; r.OK && r.Read >= firstProbeReadID && st != nil {
		if want := o.probeCommits[r.Read-firstProbeReadID]; st.Applied < want {
			o.c.k.failCheck(Reads, "store %d confirms a read of range %d at index %d; %d was committed",
				s.id, r.Range, st.Applied, want)
		}
	}
}

// stepDownTimeouts is the number of election timeouts within which an isolated leader must step down. An idle
// range takes up to two timeouts to wake up, raft's check of the quorum takes two, a leadership transfer in progress
// takes one, and one is a margin.
const stepDownTimeouts = 6

// checkStepDown is called at each tick of a store. It fails the run if the store has received no raft message for
// stepDownTimeouts election timeouts, and still leads a range that has had other voters for as long. The only voter of a
// range can add others without any message.
func (o *replicaChecker) checkStepDown(s *store) {
	if s.silentTicks++; s.silentTicks == 1 {
		s.onlyVoterAt = nil
		return
	}
	for _, id := range s.ranges() {
		switch st := s.status[id]; {
		case !st.Leads:
		case replica.Voters(st.Descriptor) == 1:
			if s.onlyVoterAt == nil {
				s.onlyVoterAt = map[proto.RangeID]int{}
			}
			s.onlyVoterAt[id] = s.silentTicks
		case s.silentTicks-s.onlyVoterAt[id] == stepDownTimeouts*o.c.o.Core.ElectionTicks:
			o.c.k.failCheck(StepDown, "store %d leads range %d after %d ticks without a message",
				s.id, id, s.silentTicks)
		}
	}
}
