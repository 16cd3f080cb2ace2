package sim

import (
	"bytes"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// newLeader fails the run if another store still has a lease on keys of a range that got a leader.
func (o *oracle) newLeader(s *store, st *replica.Status) {
	for _, other := range o.c.stores {
		if other == s || !other.up {
			continue
		}
		for _, id := range other.ranges() {
			o.checkLease(other, id, s, st)
		}
	}
}

// renewed fails the run if a store whose support was extended has a lease on keys with a newer leader.
func (o *oracle) renewed(s *store) {
	held := slices.DeleteFunc(s.ranges(), func(id proto.RangeID) bool { return !s.status[id].Leads })
	for _, other := range o.c.stores {
		if other == s || !other.up {
			continue
		}
		for _, led := range other.ranges() {
			if st := other.status[led]; st.Leads {
				for _, id := range held {
					o.checkLease(s, id, other, st)
				}
			}
		}
	}
}

// checkLease fails the run if holder has a lease on range id although st, the status of a leader on another store,
// supersedes it: st is of the same range in a later term, or of an overlapping range from a later split.
func (o *oracle) checkLease(holder *store, id proto.RangeID, leader *store, st *replica.Status) {
	term, ok := holder.front.calls.Lease(id)
	if !ok || st.Descriptor == nil {
		return
	}
	d := holder.status[id].Descriptor
	later := st.Term > term
	if st.Range != id {
		later = overlap(d, st.Descriptor) && st.Descriptor.Epoch.Version > d.Epoch.Version
	}
	if later {
		o.c.k.broken(Leases,
			"store %d has a lease on range %d in term %d, and store %d leads range %d in term %d",
			holder.id, id, term, leader.id, st.Range, st.Term)
	}
}

func overlap(a, b *internalpb.Descriptor) bool {
	return (len(a.End) == 0 || bytes.Compare(b.Start, a.End) < 0) &&
		(len(b.End) == 0 || bytes.Compare(a.Start, b.End) < 0)
}

// checkLeased fails the run if a store has a lease although it has not applied a write that an earlier leader may have
// answered.
func (o *oracle) checkLeased(s *store, st *replica.Status) {
	if !st.Leads {
		return
	}
	if answered := o.answered[st.Range]; st.Applied >= answered {
		o.answered[st.Range] = st.Applied
	} else if _, ok := s.front.calls.Lease(st.Range); ok {
		o.c.k.broken(Reads, "store %d has a lease on range %d at index %d; a leader has applied %d",
			s.id, st.Range, st.Applied, answered)
	}
}

// firstProbe is the id of the first read of probe. The ids of the product's reads stay below it.
const firstProbe = 1 << 62

// probe asks a leader to confirm a read by a quorum round. Because of leases, the reads of clients rarely need one.
func (o *oracle) probe(s *store, id proto.RangeID) {
	read := firstProbe + uint64(len(o.probes))
	o.probes = append(o.probes, o.committed[id])
	s.with(id, func(c *replica.Core) { c.Read(id, read) })
}

// checkRead fails the run if a probe is confirmed before the store has applied all that was committed at its start.
func (o *oracle) checkRead(s *store, r *replica.ReadOutcome) {
	if st := s.status[r.Range]; r.OK && r.Read >= firstProbe && st != nil {
		if want := o.probes[r.Read-firstProbe]; st.Applied < want {
			o.c.k.broken(Reads, "store %d confirms a read of range %d at index %d; %d was committed",
				s.id, r.Range, st.Applied, want)
		}
	}
}

// stepDownTimeouts is the number of election timeouts within which a leader without messages must step down: up to two
// until a sleeping range wakes, two for raft's check of the quorum, and one each for a transfer and as a margin.
const stepDownTimeouts = 6

// checkStepDown is called at each tick of a store.
func (o *oracle) checkStepDown(s *store) {
	if s.silentTicks++; s.silentTicks != stepDownTimeouts*o.c.o.Core.ElectionTicks {
		return
	}
	for _, id := range s.ranges() {
		if st := s.status[id]; st.Leads && replica.Voters(st.Descriptor) > 1 {
			o.c.k.broken(StepDown, "store %d leads range %d after %d ticks without a message",
				s.id, id, s.silentTicks)
		}
	}
}
