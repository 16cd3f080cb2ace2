package check

import (
	"github.com/vipkv/vipkv/chaos/history"
)

// NewSets checks sets of unique elements: acknowledged elements stay for ever, refused ones never appear, and an
// element that one read saw is in every later read. Each set needs a read after its last acknowledged addition, or the
// verdict is void.
//
// Anomalies: lost-element, duplicate-element, refused-element, phantom-element, future-element, stale-read.
func NewSets() Checker { return perKey("sets", checkSet, history.Add, history.Set) }

func checkSet(name keyID, ops []*history.Op, f *findings) {
	s := newElements(ops, history.Add)
	for _, r := range s.reads {
		s.checkRead(name, r, f)
	}
	s.checkSeen(name, f)
	s.checkFinal(name, f)
}

// checkSeen checks that once a read has seen an element, every later read has it too. It skips the elements that were
// acknowledged before the later read began, because checkMissing covers them.
func (s *elements) checkSeen(name keyID, f *findings) {
	firstSeen := map[string]*history.Op{} // of the reads that saw each element, the first to end
	for _, r := range s.reads {
		for _, id := range r.List {
			firstSeen[id] = endedFirst(firstSeen[id], r)
		}
	}
	for _, r := range s.reads {
		in := listAsSet(r)
		for _, e := range s.all {
			seen := firstSeen[e.id]
			if seen != nil && seen.Return < r.Invoke && !in[e.id] && e.ackedAt() >= r.Invoke {
				f.report("lost-element", evidence(e.first, seen, r),
					"Set %s: %s was read, but is missing in a later read", name, e.id)
				break
			}
		}
	}
}
