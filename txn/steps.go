package txn

import (
	"sync"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// steps lets a leader refuse the late commands for standbys (I17). The zero value is ready to use.
//
// A step is a timestamp (PatchRequest.Step), and those of a later round are higher. A leader remembers each tenant's highest
// one. It does not know those that the range has accepted in earlier reigns, but they lie below any timestamp from its own.
// So it refuses the first command of each reign, whose sender then takes a new step if its round is still due.
type steps struct {
	mu      sync.Mutex
	byRange map[proto.RangeID]*rangeSteps
}

type rangeSteps struct {
	reignStart
	highest map[proto.TenantID]uint64
}

// admit reports whether a step is not late for any of the tenants, and records it if so. fresh is as in receipts.newest.
func (s *steps) admit(id proto.RangeID, in reign, fresh proto.Timestamp, step uint64, tenants ...proto.TenantID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.byRange[id]
	if r != nil && (in.term < r.term || in.epoch < r.epoch) {
		return false
	}
	if r == nil || r.reign != in {
		if s.byRange == nil {
			s.byRange = map[proto.RangeID]*rangeSteps{}
		}
		r = &rangeSteps{reignStart{in, fresh}, map[proto.TenantID]uint64{}}
		s.byRange[id] = r
	}
	for _, t := range tenants {
		if step < max(uint64(r.at), r.highest[t]) {
			return false
		}
	}
	for _, t := range tenants {
		r.highest[t] = step
	}
	return true
}

// isLatePatch reports whether the command is a patch that must be refused. It holds its latch, and has the timestamp now.
func (c *command) isLatePatch(now proto.Timestamp) bool {
	r, patches := c.Message.(*internalpb.PatchRequest)
	return patches && !c.e.steps.admit(c.Range, reign{c.state.Term, c.Epoch}, now, r.Step, c.Tenant)
}
