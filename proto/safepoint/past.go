package safepoint

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// PartsMax is the number of parts into which Advance divides a range at most. A range that needs more must split.
	PartsMax = 16
	// expiringMax bounds the histogram of a part that was made from two. The last element stands for all later ones.
	expiringMax = 16
)

// Of returns a tenant's safe point in a range. past may be nil.
func Of(past *internalpb.Past, t proto.TenantID) proto.Timestamp {
	parts := past.GetTenants()
	if len(parts) == 0 {
		return proto.Timestamp(past.GetSafePoint())
	}
	after := sort.Search(len(parts), func(i int) bool { return parts[i].First > uint32(t) })
	return proto.Timestamp(parts[max(after-1, 0)].SafePoint)
}

// Part is the past of the tenants from First to Last. Its other fields are those of internalpb.Past. Expiring is shared,
// and must not be changed in place.
type Part struct {
	First, Last          proto.TenantID
	SafePoint, Collected proto.Timestamp
	Expiring             []*internalpb.Expiring
	// Advanced is set by Advance if it has raised the safe point of any of the tenants.
	Advanced bool
}

// Span returns the replicated keys that the part has in a range. ok is false if there are none.
func (p Part) Span(d *internalpb.Descriptor) (start, end []byte, ok bool) {
	start, end = d.GetStart(), d.GetEnd()
	first, last := tenantsIn(start, end)
	if p.First > first {
		start = keys.TenantPrefix(p.First)
	}
	if p.Last < last {
		end = keys.TenantPrefix(p.Last + 1)
	}
	return start, end, len(end) == 0 || bytes.Compare(start, end) < 0
}

// Parts returns the parts of a range, at least one. It leaves out those that a split has given to another range.
func Parts(past *internalpb.Past, d *internalpb.Descriptor) []Part {
	stored := past.GetTenants()
	if len(stored) == 0 {
		stored = []*internalpb.TenantsPast{
			{SafePoint: past.GetSafePoint(), Collected: past.GetCollected(), Expiring: past.GetExpiring()}}
	}
	parts := make([]Part, len(stored))
	for i, s := range stored {
		parts[i] = Part{Last: math.MaxUint32, SafePoint: proto.Timestamp(s.SafePoint),
			Collected: proto.Timestamp(s.Collected), Expiring: s.Expiring}
		if i > 0 {
			parts[i].First, parts[i-1].Last = proto.TenantID(s.First), proto.TenantID(s.First-1)
		}
	}
	return clip(parts, d)
}

func clip(parts []Part, d *internalpb.Descriptor) (clipped []Part) {
	first, last := tenantsIn(d.GetStart(), d.GetEnd())
	for _, p := range parts {
		if p.First, p.Last = max(p.First, first), min(p.Last, last); p.First <= p.Last {
			clipped = append(clipped, p)
		}
	}
	return clipped
}

// Join is the inverse of Parts. The parts must cover the range.
func Join(parts []Part, d *internalpb.Descriptor, removals uint64) *internalpb.Past {
	parts = clip(parts, d)
	past := &internalpb.Past{Collected: math.MaxUint64, Removals: removals}
	for _, p := range parts {
		past.SafePoint, past.Collected = max(past.SafePoint, uint64(p.SafePoint)), min(past.Collected, uint64(p.Collected))
		past.Tenants = append(past.Tenants, &internalpb.TenantsPast{First: uint32(p.First),
			SafePoint: uint64(p.SafePoint), Collected: uint64(p.Collected), Expiring: p.Expiring})
	}
	if len(parts) == 1 {
		past.Expiring, past.Tenants = parts[0].Expiring, nil
	}
	return past
}

// Divide cuts parts at the borders of points, so that the tenants of each part have one timestamp in points.
func Divide(parts []Part, points Points) (divided []Part) {
	for _, p := range parts {
		for i, point := range points.between(p.First, p.Last) {
			if i > 0 {
				before := p
				before.Last, p.First = point.First-1, point.First
				divided = append(divided, before)
			}
		}
		divided = append(divided, p)
	}
	return divided
}

// Advance raises the safe points of parts to the wanted ones. If that needs more than PartsMax parts, it divides none,
// and raises each to the lowest safe point that its tenants want.
func Advance(parts []Part, wanted Points) []Part {
	if advanced := raise(Divide(parts, wanted), wanted); len(advanced) <= PartsMax {
		return advanced
	}
	return raise(parts, wanted)
}

// raise is Advance without dividing. It unites neighbours that end up with the same safe point.
func raise(parts []Part, wanted Points) (raised []Part) {
	for _, p := range parts {
		if to := wanted.between(p.First, p.Last).Min(); to > p.SafePoint {
			p.SafePoint, p.Advanced = to, true
		}
		if n := len(raised); n > 0 && raised[n-1].SafePoint == p.SafePoint {
			// Both may have a copy of one histogram. A sum would grow with each division.
			raised[n-1] = unite(raised[n-1], p, func(a, b uint64) uint64 { return max(a, b) })
		} else {
			raised = append(raised, p)
		}
	}
	return raised
}

// unite makes one part of two. Reads need the versions of both, so the safe point is the greater one. The next garbage
// collection must see the garbage of both, so it starts from the smaller timestamp. add combines two counts of bytes.
func unite(a, b Part, add func(a, b uint64) uint64) Part {
	united := Part{First: a.First, Last: b.Last, Advanced: a.Advanced || b.Advanced,
		SafePoint: max(a.SafePoint, b.SafePoint), Collected: min(a.Collected, b.Collected)}
	all := slices.Concat(a.Expiring, b.Expiring)
	slices.SortFunc(all, func(x, y *internalpb.Expiring) int { return cmp.Compare(x.UntilMs, y.UntilMs) })
	for _, e := range all {
		if n := len(united.Expiring); n == 0 || n < expiringMax && united.Expiring[n-1].UntilMs != e.UntilMs {
			united.Expiring = append(united.Expiring, &internalpb.Expiring{})
		}
		last := united.Expiring[len(united.Expiring)-1]
		last.UntilMs, last.Bytes = e.UntilMs, add(last.Bytes, e.Bytes)
	}
	return united
}

// Recedes reports whether any tenant of a range has a lower safe point in after than in before.
func Recedes(before, after *internalpb.Past, d *internalpb.Descriptor) bool {
	return slices.ContainsFunc(slices.Concat(Parts(before, d), Parts(after, d)),
		func(p Part) bool { return Of(after, p.First) < Of(before, p.First) })
}

// Merge returns the Past of the range that the attempt m makes of left and its neighbour, whose Past is rightPast. ok is
// false if the attempt must abort, because it would raise a safe point above m.SafePointMax, or break I3.
//
// If neither the attempt nor a side knows of parts, all tenants get one safe point, as on nodes without the gate.
// Otherwise only a tenant that has keys on both sides gets a new one.
func Merge(left *internalpb.RangeState, m *internalpb.Merge, rightPast *internalpb.Past) (past *internalpb.Past, ok bool) {
	if left.Past == nil && rightPast == nil {
		return nil, true
	}
	before, after := Parts(left.Past, left.Desc), Parts(rightPast, m.Right)
	own, other := before[len(before)-1], after[0]
	byTenant := m.ByTenant || len(left.Past.GetTenants())+len(rightPast.GetTenants()) > 0
	if shared := other.First; !byTenant || own.Last == shared {
		if own.SafePoint != other.SafePoint && uint64(max(own.SafePoint, other.SafePoint)) > m.SafePointMax {
			return nil, false
		}
		before, after = before[:len(before)-1], after[1:]
		border := unite(own, other, func(a, b uint64) uint64 { return a + b })
		if byTenant && own.First < shared {
			border.First, own.Last = shared, shared-1
			before = append(before, own)
		}
		if byTenant && other.Last > shared {
			border.Last, other.First = shared, shared+1
			after = slices.Insert(after, 0, other)
		}
		before = append(before, border)
	}
	parts := raise(slices.Concat(before, after), nil)
	merged := &internalpb.Descriptor{Start: left.Desc.Start, End: m.Right.End}
	return Join(parts, merged, max(left.Past.GetRemovals(), rightPast.GetRemovals())), len(parts) <= 2*PartsMax
}
