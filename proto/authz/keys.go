package authz

import (
	"bytes"

	"github.com/vipkv/vipkv/proto/keys"
)

// Owns reports whether the span [start, end) of replicated keys contains only KV keys and stream keys of the
// principal's tenant (I2). It returns false for keys in keys.SpaceInternal, for an unbounded span (an empty end), and
// for a principal without RoleTenant.
func (p Principal) Owns(start, end []byte) bool {
	lower := keys.Replicated(p.tenant, keys.SpacePlain, nil)
	upper := keys.Replicated(p.tenant, keys.SpaceStreams+1, nil) // just after the last stream
	return p.role == RoleTenant && len(end) > 0 && bytes.Compare(start, end) <= 0 &&
		bytes.Compare(lower, start) <= 0 && bytes.Compare(end, upper) <= 0
}

// Clip intersects the span [start, end) of replicated keys with the keys of the principal's tenant, as keys.Clip does.
// from and to are keys without the tenant prefix; an empty bound means that the span reaches that end of the tenant's
// keys. ok is false if the intersection is empty, or if the principal does not have RoleTenant. Unlike Owns, Clip
// includes the tenant's keys in keys.SpaceInternal.
func (p Principal) Clip(start, end []byte) (from, to []byte, ok bool) {
	if p.role != RoleTenant {
		return nil, nil, false
	}
	return keys.Clip(p.tenant, start, end)
}
