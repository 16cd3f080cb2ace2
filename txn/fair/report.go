package fair

import (
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// Report returns the store's newest report, for other stores to Hear, or nil if the store is idle. It returns the same
// pointer until the next tick, and does not block. The report must not be changed.
func (s *Scheduler) Report() *internalpb.DemandReport { return s.verdict.Load().report }

// Hear receives the report of another store, to which this one has sent so many bytes of log entries since its last report.
func (s *Scheduler) Hear(from proto.StoreID, r *internalpb.DemandReport, sentBytes uint64) {
	if r.HasQuiet {
		s.hearQuiet()
	}
	report := decodeReport(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Clock()
	// A store without commands ticks too. It may be the gateway of a large commit, or become the leader.
	if s.mu.store.Hear(seconds(now), from, report, float64(sentBytes)) || claim(&s.nextTick, now, tickInterval) {
		s.tickLocked()
	}
}

func encodeReport(r *policy.Report, hasQuiet bool) *internalpb.DemandReport {
	if r == nil && !hasQuiet {
		return nil
	} else if r == nil { // the node only passes the quiet tenants' calls on
		r = &policy.Report{}
	}
	out := &internalpb.DemandReport{Asked: float32(r.Asked), Light: float32(r.Light),
		Harmed: r.Harmed, Uneasy: r.Uneasy, Probing: r.Probing, HasQuiet: hasQuiet}
	for _, d := range r.Tenants {
		out.Tenants = append(out.Tenants, &internalpb.TenantDemand{Tenant: uint32(d.Tenant), Weight: float32(d.Weight),
			Asked: float32(d.Asked), Done: float32(d.Done), Hidden: float32(d.Hidden),
			Wanting: float32(d.Wanting), Running: float32(d.Running), Busy: d.Busy, Pressing: d.Pressing, Held: d.Held})
	}
	return out
}

func decodeReport(r *internalpb.DemandReport) policy.Report {
	out := policy.Report{Asked: float64(r.Asked), Light: float64(r.Light), Harmed: r.Harmed, Uneasy: r.Uneasy,
		Probing: r.Probing, Tenants: make([]policy.Demand, len(r.Tenants))}
	for i, d := range r.Tenants {
		out.Tenants[i] = policy.Demand{Tenant: proto.TenantID(d.Tenant), Weight: float64(d.Weight),
			Asked: float64(d.Asked), Done: float64(d.Done), Hidden: float64(d.Hidden),
			Wanting: float64(d.Wanting), Running: float64(d.Running), Busy: d.Busy, Pressing: d.Pressing, Held: d.Held}
	}
	return out
}
