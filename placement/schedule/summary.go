package schedule

import (
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// summary caches what each tick needs to know of a range. A tick visits all ranges, and following the pointers of a
// descriptor would cost it five more cache misses for each.
type summary struct {
	desc  *internalpb.Descriptor // the summary is valid for this descriptor and these rules
	rules *rules

	id    proto.RangeID
	class *class
	// plain is true if all replicas are voters on known stores. Then stores[:n] are their positions in view.loads.
	stores    [5]uint16
	n         uint8
	plain     bool
	straddles bool // the range must be split at the border of a tenant with a policy

	// lags is true if some replica is far behind. It is valid for the report with this first element of Range.Progress.
	lags     bool
	progress *internalpb.ReplicaProgress

	// caughtUp has a bit for each of stores. It is valid for the report with surveyed as its first progress.
	caughtUp uint8
	surveyed *internalpb.ReplicaProgress
}

// summary returns the range's summary, which it renews if necessary.
func (v *view) summary(r *Range) *summary {
	if r.sum.desc != r.Desc || r.sum.rules != v.rules {
		v.summarise(r)
	}
	return &r.sum
}

func (v *view) summarise(r *Range) {
	s := summary{desc: r.Desc, rules: v.rules, id: r.ID(), class: v.rules.classes[0], plain: true}
	index, border := v.rules.lookup(r.Desc.GetStart(), r.Desc.GetEnd())
	if s.straddles = border != nil; index >= 0 {
		s.class = v.rules.classOf[index]
	}
	for _, rep := range r.Desc.GetReplicas() {
		l := v.loadOf(rep)
		if l == nil || l.index >= 1<<16 || rep.GetRole() != internalpb.ReplicaRole_VOTER || int(s.n) == len(s.stores) {
			s.plain = false
			break
		}
		s.stores[s.n] = uint16(l.index)
		s.n++
	}
	r.sum = s
}

// anyLags reports whether some replica of the range is known to be far behind.
func (v *view) anyLags(r *Range) bool {
	if len(r.Progress) == 0 {
		return false
	}
	s := v.summary(r)
	if s.progress != r.Progress[0] {
		s.progress, s.lags = r.Progress[0], false
		for _, p := range r.Progress {
			s.lags = s.lags || r.lags(p.GetReplicaId(), v.cfg.LagEntriesMax)
		}
	}
	return s.lags
}

// count adds a range to the loads of its stores, and reports whether it is healthy.
func (v *view) count(r *Range) (healthy bool) {
	v.largest = max(v.largest, int64(r.Bytes))
	s := v.summary(r)
	if !s.plain {
		for _, rep := range r.Desc.GetReplicas() {
			if l := v.loadOf(rep); l != nil && rep.GetRole() != internalpb.ReplicaRole_VOTER_OUTGOING {
				l.add(r, 1)
			}
		}
		if l := v.load(r.Leader); l != nil && r.Reported {
			l.leaders++
		}
		return v.healthy(r)
	}
	healthy = int(s.n) == s.class.Replicas && !s.straddles
	var leader *load
	for _, i := range s.stores[:s.n] {
		l := &v.loads[i]
		l.add(r, 1)
		healthy = healthy && l.State == Live && s.class.fits[i] != excluded
		if l.ID == r.Leader {
			leader = l
		}
	}
	if leader == nil || !r.Reported {
		return false
	}
	leader.leaders++
	return healthy && (s.class.fits[leader.index] == preferred || s.class.preferred == 0)
}
