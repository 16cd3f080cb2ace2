package placement

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/google/btree"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// rangeMap holds the known ranges, by id and by key.
type rangeMap struct {
	byID    map[proto.RangeID]*schedule.Range
	ordered []*schedule.Range              // sorted by id; the planner's input
	byStart *btree.BTreeG[*schedule.Range] // sorted by start key; the spans do not overlap
	// displaced holds the ranges whose known descriptor is stale: a newer range covers at least a part of their span,
	// usually after a split. They are not in byStart, and stay here until their leader reports a newer descriptor.
	displaced map[proto.RangeID]*schedule.Range
	// merged lists the ranges that put has removed, because they have merged into others. The caller empties it.
	merged []*schedule.Range
	// windowStart is the key at which the next window begins.
	windowStart []byte
}

func newRangeMap() *rangeMap {
	return &rangeMap{
		byID:      map[proto.RangeID]*schedule.Range{},
		displaced: map[proto.RangeID]*schedule.Range{},
		byStart: btree.NewG(16, func(a, b *schedule.Range) bool {
			return bytes.Compare(a.Desc.GetStart(), b.Desc.GetStart()) < 0
		}),
	}
}

// overlaps reports whether the spans of a and b overlap. An empty end key means that the span has no upper limit.
func overlaps(a, b *internalpb.Descriptor) bool {
	return beforeEnd(a.GetStart(), b.GetEnd()) && beforeEnd(b.GetStart(), a.GetEnd())
}

// beforeEnd reports whether key lies below end, the end key of a span.
func beforeEnd(key, end []byte) bool { return len(end) == 0 || bytes.Compare(key, end) < 0 }

// ascendFrom calls f for the ranges in key order, beginning with the one that holds key, until f returns false.
func (m *rangeMap) ascendFrom(key []byte, f func(r *schedule.Range) bool) {
	probe := &schedule.Range{Desc: &internalpb.Descriptor{Start: key}}
	from := probe
	m.byStart.DescendLessOrEqual(probe, func(r *schedule.Range) bool {
		if keys.Within(key, r.Desc.GetStart(), r.Desc.GetEnd()) {
			from = r
		}
		return false
	})
	m.byStart.AscendGreaterOrEqual(from, f)
}

// keyWindow is how many ranges one run of the planner examines for merges, and for leaders to gather.
// Two windows share windowOverlap ranges, so that a small tenant lies wholly in one of them.
const keyWindow, windowOverlap = 2000, 100

// nextWindow returns up to keyWindow ranges in key order. It begins with the last ranges of the call before, or after the
// end of all keys with the first one.
func (m *rangeMap) nextWindow() (window []*schedule.Range) {
	from := m.windowStart
	m.windowStart = nil
	m.ascendFrom(from, func(r *schedule.Range) bool {
		if window = append(window, r); len(window) == keyWindow {
			m.windowStart = window[keyWindow-windowOverlap].Desc.GetStart()
		}
		return len(window) < keyWindow
	})
	return window
}

// put stores a descriptor if it is newer than the known descriptor of its range and than all descriptors that it
// overlaps (I2). It returns the descriptor's range. changed is true if the map was modified. ok is false if the
// descriptor is stale. For a descriptor that is already known, ok is true and changed is false.
func (m *rangeMap) put(d *internalpb.Descriptor) (r *schedule.Range, changed, ok bool) {
	id := proto.RangeID(d.GetRangeId())
	r = m.byID[id]
	if r != nil {
		known, epoch := r.Desc.GetEpoch(), d.GetEpoch()
		if epoch.GetVersion() < known.GetVersion() || epoch.GetConf() < known.GetConf() {
			return r, false, false
		}
		if epoch.GetVersion() == known.GetVersion() && m.displaced[id] == nil {
			if epoch.GetConf() > known.GetConf() { // the span is the same: replace in place
				r.Desc = d
				return r, true, true
			}
			return r, false, true
		}
	}
	var overlapping []*schedule.Range
	m.ascendFrom(d.GetStart(), func(other *schedule.Range) bool {
		if other == r {
			return true
		}
		if !overlaps(d, other.Desc) {
			return false
		}
		overlapping = append(overlapping, other)
		return true
	})
	for _, other := range overlapping {
		if other.Desc.GetEpoch().GetVersion() >= d.GetEpoch().GetVersion() {
			return r, false, false
		}
	}
	for _, other := range overlapping {
		m.byStart.Delete(other)
		if hasAbsorbed(d, other) {
			m.remove(other)
			continue
		}
		other.Reported, other.Leader = false, 0
		m.displaced[other.ID()] = other
	}
	for _, other := range m.displaced { // the order does not matter
		if hasAbsorbed(d, other) {
			m.remove(other)
		}
	}
	if r == nil {
		r = &schedule.Range{}
		m.byID[id] = r
		m.ordered = slices.Insert(m.ordered, m.position(id), r)
	} else if m.displaced[id] == nil {
		m.byStart.Delete(r)
	}
	delete(m.displaced, id)
	r.Desc = d
	m.byStart.ReplaceOrInsert(r)
	return r, true, true
}

// position returns the index in m.ordered that a range has, or would have.
func (m *rangeMap) position(id proto.RangeID) int {
	i, _ := slices.BinarySearchFunc(m.ordered, id, func(r *schedule.Range, id proto.RangeID) int {
		return cmp.Compare(r.ID(), id)
	})
	return i
}

func hasAbsorbed(d *internalpb.Descriptor, r *schedule.Range) bool {
	return d.HasAbsorbed(uint64(r.ID()), r.Desc.GetStart(), r.Desc.GetEpoch().GetVersion())
}

// remove forgets a range that has merged into another. It must not be in byStart.
func (m *rangeMap) remove(r *schedule.Range) {
	i := m.position(r.ID())
	m.ordered = slices.Delete(m.ordered, i, i+1)
	delete(m.byID, r.ID())
	delete(m.displaced, r.ID())
	m.merged = append(m.merged, r)
}

// hasMerged reports whether the map proves that a range has merged into another (see Descriptor.HasAbsorbed).
func (m *rangeMap) hasMerged(id uint64, start []byte, version uint64) (merged bool) {
	m.ascendFrom(start, func(holder *schedule.Range) bool {
		merged = holder.Desc.HasAbsorbed(id, start, version)
		return false
	})
	return merged
}

// after returns the range that begins where r ends, or nil if none is known. r may be nil.
func (m *rangeMap) after(r *schedule.Range) *schedule.Range {
	if r == nil || len(r.Desc.GetEnd()) == 0 || m.displaced[r.ID()] != nil {
		return nil
	}
	next, _ := m.byStart.Get(&schedule.Range{Desc: &internalpb.Descriptor{Start: r.Desc.GetEnd()}})
	return next
}

// lookup returns up to limit ranges, beginning with the one that holds start. The newest descriptors may leave a gap,
// for example when only the right side of a split has reported. lookup fills such a gap with the displaced range that
// used to contain the gap's first key.
func (m *rangeMap) lookup(start []byte, limit int) []*schedule.Range {
	var out []*schedule.Range
	next, atEnd := start, false
	m.ascendFrom(start, func(r *schedule.Range) bool {
		if bytes.Compare(r.Desc.GetStart(), next) > 0 {
			if old := m.displacedAt(next); old != nil {
				out = append(out, old)
			}
		}
		if len(out) < limit {
			out = append(out, r)
		}
		next, atEnd = r.Desc.GetEnd(), len(r.Desc.GetEnd()) == 0
		return len(out) < limit
	})
	if len(out) < limit && !atEnd {
		if old := m.displacedAt(next); old != nil {
			out = append(out, old)
		}
	}
	return out
}

// page returns up to limit ranges that start at or after from, and then all displaced ranges.
func (m *rangeMap) page(from []byte, limit int) (out []*schedule.Range) {
	m.byStart.AscendGreaterOrEqual(&schedule.Range{Desc: &internalpb.Descriptor{Start: from}}, func(r *schedule.Range) bool {
		out = append(out, r)
		return len(out) < limit
	})
	for _, id := range smallestKeys(m.displaced, len(m.displaced)) {
		out = append(out, m.displaced[id])
	}
	return out
}

// allReported reports whether the leaders of all ranges have reported to this activation, and these ranges together
// cover all keys.
func (m *rangeMap) allReported() bool {
	next, ok := []byte(nil), true
	m.byStart.Ascend(func(r *schedule.Range) bool {
		ok = r.Reported && bytes.Equal(r.Desc.GetStart(), next)
		next = r.Desc.GetEnd()
		return ok
	})
	return ok && len(next) == 0
}

// displacedAt returns the newest displaced range whose old span contains key, or nil.
func (m *rangeMap) displacedAt(key []byte) *schedule.Range {
	var best *schedule.Range
	for _, r := range m.displaced {
		contains := keys.Within(key, r.Desc.GetStart(), r.Desc.GetEnd())
		if contains && (best == nil || newer(r.Desc, best.Desc)) {
			best = r
		}
	}
	return best
}

// newer reports whether a is newer than b. The descriptors may belong to different ranges. It compares their epoch
// versions, and then their range ids. The order is total, so the result of displacedAt does not depend on the order of
// map iteration.
func newer(a, b *internalpb.Descriptor) bool {
	av, bv := a.GetEpoch().GetVersion(), b.GetEpoch().GetVersion()
	return av > bv || (av == bv && a.GetRangeId() > b.GetRangeId())
}
