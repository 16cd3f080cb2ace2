package authz

import (
	"bytes"

	"github.com/vipkv/vipkv/proto/keys"
)

// Owns reports whether all replicated keys in [start, end) are data of the principal's tenant: plain keys or streams
// (I2). An empty end makes the span unbounded, and no tenant owns such a span.
func (p Principal) Owns(start, end []byte) bool {
	first := keys.Replicated(p.tenant, keys.SpacePlain, nil)
	last := keys.Replicated(p.tenant, keys.SpaceStreams+1, nil)
	return p.role == RoleTenant && len(end) > 0 && bytes.Compare(start, end) <= 0 &&
		bytes.Compare(first, start) <= 0 && bytes.Compare(end, last) <= 0
}

// Clip returns the part of a span of replicated keys that belongs to the principal's tenant, in the form that keys.Clip
// describes. ok is false if there is no such part, or if the principal does not have RoleTenant.
func (p Principal) Clip(start, end []byte) (from, to []byte, ok bool) {
	if p.role != RoleTenant {
		return nil, nil, false
	}
	return keys.Clip(p.tenant, start, end)
}
