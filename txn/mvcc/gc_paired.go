package mvcc

import (
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// openingMillis is how long after its ranges were opened a tenant may still pass for a standby.
const openingMillis = 60_000

// pairedWalk is what a Walk knows of paired tenants. It leaves a standby's rows to the garbage collection of the primary.
type pairedWalk struct {
	pairing   func(proto.TenantID) proto.Pairing // nil: no tenant is paired
	plannedAt proto.Timestamp                    // see Walk.WithPairings
	openedAt  proto.Timestamp                    // RangeState.OpenedAt at the first step
}

// WithPairings tells the walk which tenants are paired, and the timestamp at which its safe points were read. If the range has
// opened a standby since then, they may lack its holds, and Step fails with *rpcerr.StaleEpochError.
func (w *Walk) WithPairings(pairing func(proto.TenantID) proto.Pairing, plannedAt proto.Timestamp) *Walk {
	w.pairing, w.plannedAt = pairing, plannedAt
	return w
}

// overtaken reports whether the range has opened a standby since the walk was planned.
func (w *Walk) overtaken(state *internalpb.RangeState) bool {
	if w.parts == nil {
		w.openedAt = proto.Timestamp(state.OpenedAt)
	}
	return w.openedAt > w.plannedAt || uint64(w.openedAt) != state.OpenedAt
}

func (w *Walk) pairingOf(key []byte) proto.Pairing {
	if w.pairing == nil {
		return proto.Pairing{}
	}
	return w.pairing(keys.TenantOf(key))
}

// skipStandby moves the walk past the tenant of a key if that is a standby, and reports whether it is.
func (s *sweep) skipStandby(key []byte) bool {
	if !s.pairingOf(key).Standby {
		return false
	}
	if s.next = keys.TenantPrefix(keys.TenantOf(key) + 1); s.plannedAt.Physical() < s.openedAt.Physical()+openingMillis {
		s.DiscardProgress() // the tenant may be about to serve, and then needs a walk over all its keys
	}
	return true
}
