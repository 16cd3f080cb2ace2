package safepoint

import (
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Open is Advance for a range in which the given standbys, in ascending order, begin to serve. Their rows were collected by
// another cluster. So they get exactly their wanted safe points, even lower ones, and the next walk visits all their keys. The
// result may have any number of parts.
func Open(parts []Part, standbys []proto.TenantID, wanted Points) []Part {
	opens := Uniform(0)
	for _, t := range standbys {
		opens = opens.Append(t, 1).Append(t+1, 0)
	}
	parts = Divide(Divide(parts, wanted), opens)
	for i := range parts {
		if p := &parts[i]; opens.Of(p.First) != 0 {
			p.SafePoint, p.Collected, p.Expiring = 0, 0, nil
		}
	}
	return raise(parts, wanted)
}

// Recorded returns the safe points of a range's tenants, and 0 for all others.
func Recorded(past *internalpb.Past, d *internalpb.Descriptor) Points {
	points := Uniform(0)
	for _, p := range Parts(past, d) {
		if points = points.Append(p.First, p.SafePoint); p.Last+1 != 0 {
			points = points.Append(p.Last+1, 0)
		}
	}
	return points
}

// Higher gives each tenant the higher of its timestamps.
func Higher(a, b Points) Points {
	return Zip(a, b, func(a, b proto.Timestamp) proto.Timestamp { return max(a, b) })
}

// Encode returns the points as a field of a message.
func (p Points) Encode() (encoded []*internalpb.TenantsSafePoint) {
	for _, point := range p {
		encoded = append(encoded, &internalpb.TenantsSafePoint{First: uint32(point.First), At: uint64(point.At)})
	}
	return encoded
}

// Decode is the inverse of Points.Encode.
func Decode(encoded []*internalpb.TenantsSafePoint) (p Points) {
	for _, point := range encoded {
		p = p.Append(proto.TenantID(point.First), proto.Timestamp(point.At))
	}
	return p
}
