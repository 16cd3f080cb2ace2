package authz

import (
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// turn checks that a turn names only what its Commit could. See also Policy.Lockable.
func (c *checker) turn(t *vipkvpb.Turn) {
	for _, key := range t.Reads {
		c.key(read, key)
	}
	for _, s := range t.Scans {
		c.span(read, "keys", s.GetStart(), s.GetEnd())
	}
	for _, key := range t.Writes {
		c.lock(key)
	}
}

// Lockable returns a turn without the reads of keys that the role may neither write nor delete. A reader must not be able
// to block writers. The resulting scans may overlap. p may be nil.
func (p *Policy) Lockable(t *vipkvpb.Turn) *vipkvpb.Turn {
	if p == nil {
		return t
	}
	out := &vipkvpb.Turn{Writes: t.Writes,
		Reads: slices.DeleteFunc(slices.Clone(t.Reads), func(key []byte) bool { return !p.mayLock(key) })}
	for _, s := range t.Scans {
		if p.permitted[write].covers(s.Start, s.End) {
			out.Scans = append(out.Scans, s)
		} else {
			out.Scans = p.permitted[remove].appendWithin(p.permitted[write].appendWithin(out.Scans, s), s)
		}
	}
	return out
}

// appendWithin appends the parts of a span that are in the set.
func (s intervals) appendWithin(parts []*vipkvpb.Turn_Span, span *vipkvpb.Turn_Span) []*vipkvpb.Turn_Span {
	for bounds := range slices.Chunk(s, 2) {
		start, end := span.Start, span.End
		if bounds[0] > string(start) {
			start = []byte(bounds[0])
		}
		if len(bounds) == 2 && (len(end) == 0 || bounds[1] < string(end)) {
			end = []byte(bounds[1])
		}
		if len(end) == 0 || string(start) < string(end) {
			parts = append(parts, &vipkvpb.Turn_Span{Start: start, End: end})
		}
	}
	return parts
}
