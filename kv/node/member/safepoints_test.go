package member

import (
	"testing"

	"github.com/vipkv/vipkv/kv/tenant/hold"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
)

// An older node knows one safe point for each range.
func TestRangesHaveOneSafePointBeforeTheGate(t *testing.T) {
	own := safepoint.Uniform(9).Append(7, 5).Append(8, 9) // tenant 7 has a barrier
	s := safePoints{SafePoints: &hold.SafePoints{Own: own, All: own.Append(20, 3).Append(21, 9)}}
	if wanted, border := s.forSpan(keys.TenantPrefix(1), nil, safepoint.PartsMax); len(wanted) != 1 || wanted.Max() != 3 || border != 7 {
		t.Errorf("with a barrier: %v, and a split at %d", wanted, border)
	}
	if wanted, border := s.forSpan(keys.TenantPrefix(8), nil, safepoint.PartsMax); len(wanted) != 1 || wanted.Max() != 3 || border != 0 {
		t.Errorf("with a backup: %v, and a split at %d", wanted, border)
	}
	s.byTenant = true
	if wanted, border := s.forSpan(keys.TenantPrefix(1), nil, safepoint.PartsMax); len(wanted) != 5 || border != 0 {
		t.Errorf("with the gate: %v, and a split at %d", wanted, border)
	}
}
