package authz

import (
	"bytes"

	"github.com/vipkv/vipkv/proto/keys"
)

// Owns reports whether all replicated keys in [start, end) are data of the principal's tenant (I2), that is, keys of
// the KV service or of streams. Keys in keys.SpaceInternal are not owned. An empty end makes the span unbounded, and no
// tenant owns such a span.
func (p Principal) Owns(start, end []byte) bool {
	lower := keys.Replicated(p.tenant, keys.SpacePlain, nil)
	upper := keys.Replicated(p.tenant, keys.SpaceStreams+1, nil) // just after the last stream
	return p.role == RoleTenant && len(end) > 0 && bytes.Compare(start, end) <= 0 &&
		bytes.Compare(lower, start) <= 0 && bytes.Compare(end, upper) <= 0
}

// Clip returns the part of a span of replicated keys that belongs to the principal's tenant, as keys.Clip does. The
// bounds [from, to) do not include the tenant's id. ok is false if there is no such part, or if the principal does not
// have RoleTenant. Unlike Owns, Clip includes the tenant's keys in keys.SpaceInternal.
func (p Principal) Clip(start, end []byte) (from, to []byte, ok bool) {
	if p.role != RoleTenant {
		return nil, nil, false
	}
	return keys.Clip(p.tenant, start, end)
}
