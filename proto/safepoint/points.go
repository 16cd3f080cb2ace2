// Package safepoint has the arithmetic of safe points that differ between the tenants of one range. It is pure.
//
// A safe point is the oldest timestamp at which a tenant can be read. Points says which safe points are wanted. A range
// records those that it has reached in its Past, and refuses reads below them.
//
// A Past divides its range into parts. A part is a run of consecutive tenant ids with one safe point, and garbage
// collection treats it like a range of its own. Most ranges have one part, which is stored in the fields of Past itself.
// More parts need the gate version.Lifecycle.
//
// Invariants:
//
//	I1. The safe point that a range records for a tenant never decreases (see Recedes), except by Open.
//	I2. Neither Advance nor Merge raises a tenant's safe point above the wanted one.
//	I3. A Past has at most 2 * PartsMax parts, because it is written with each applied command.
package safepoint

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// Point is the timestamp of the tenants from First up to the First of the next Point.
type Point struct {
	First proto.TenantID
	At    proto.Timestamp
}

// Points gives each tenant a timestamp. It is sorted by First, and neighbours differ in At. The first element also
// applies to smaller ids. Nil gives 0 to all tenants. Points are never changed in place, except by Append.
type Points []Point

// Uniform gives one timestamp to all tenants.
func Uniform(at proto.Timestamp) Points { return Points{{At: at}} }

// Append gives a timestamp to all tenants from first on. first must not lie before the last element.
func (p Points) Append(first proto.TenantID, at proto.Timestamp) Points {
	if n := len(p); n > 0 && p[n-1].First == first {
		p = p[:n-1]
	}
	if n := len(p); n > 0 && p[n-1].At == at {
		return p
	}
	return append(p, Point{first, at})
}

func (p Points) index(t proto.TenantID) int {
	return max(sort.Search(len(p), func(i int) bool { return p[i].First > t })-1, 0)
}

// Of returns the timestamp of a tenant.
func (p Points) Of(t proto.TenantID) proto.Timestamp {
	if len(p) == 0 {
		return 0
	}
	return p[p.index(t)].At
}

// In returns the elements that apply to the tenants in the span [start, end) of replicated keys.
func (p Points) In(start, end []byte) Points { return p.between(tenantsIn(start, end)) }

func (p Points) between(first, last proto.TenantID) Points {
	if len(p) == 0 {
		return nil
	}
	return slices.Clip(p[p.index(first) : p.index(last)+1])
}

func byTime(a, b Point) int { return cmp.Compare(a.At, b.At) }

// Min returns the lowest timestamp.
func (p Points) Min() proto.Timestamp {
	if len(p) == 0 {
		return 0
	}
	return slices.MinFunc(p, byTime).At
}

// Max returns the highest timestamp.
func (p Points) Max() proto.Timestamp {
	if len(p) == 0 {
		return 0
	}
	return slices.MaxFunc(p, byTime).At
}

// Zip gives each tenant the result of f for its timestamps in a and b.
func Zip(a, b Points, f func(a, b proto.Timestamp) proto.Timestamp) (zipped Points) {
	borders := []proto.TenantID{0}
	for _, point := range slices.Concat(a, b) {
		borders = append(borders, point.First)
	}
	slices.Sort(borders)
	for _, t := range borders {
		zipped = zipped.Append(t, f(a.Of(t), b.Of(t)))
	}
	return zipped
}

// tenantsIn returns the first and the last tenant that can have keys in a span. An empty end is no bound.
func tenantsIn(start, end []byte) (first, last proto.TenantID) {
	first, last = keys.TenantOf(start), keys.TenantOf(end)
	switch {
	case len(end) == 0:
		last = math.MaxUint32
	case len(end) <= keys.TenantLength && last > first:
		last--
	}
	return first, last
}
