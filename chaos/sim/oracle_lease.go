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
