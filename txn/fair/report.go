package fair

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// Report returns the store's newest report, for other stores to Hear, or nil if the store is idle. It returns the same
// pointer until the next tick, and does not block. The report must not be changed.
func (s *Scheduler) Report() *internalpb.DemandReport { return s.verdict.Load().report }

// Hear receives the report of another store.
func (s *Scheduler) Hear(from proto.StoreID, r *internalpb.DemandReport) {
	report, now := decodeReport(r), s.cfg.Clock()
	s.mu.Lock()
	s.mu.store.Hear(seconds(now), from, report)
	s.mu.Unlock()
	s.tickIfDue(now) // a store without commands has compactions, and may be the gateway of a large commit
}

// lightPerCommand converts a rate of commands to DemandReport.light, whose unit nodes of 0.6.0 share.
const lightPerCommand = 0.015

// formerQuietRate is the rate of quiet commands from which nodes of 0.6.0 protect them.
const formerQuietRate = 50

func encodeReport(r *policy.Report) *internalpb.DemandReport {
	if r.Work+r.Calls == 0 && len(r.Loud) == 0 && !r.Overrun {
		return nil
	}
	out := &internalpb.DemandReport{Asked: float32(r.Work), Light: float32(lightPerCommand * r.QuietRate),
		QuietWork: float32(r.QuietWork), QuietWorkMax: float32(r.QuietWorkMax), ReservedRate: float32(r.ReservedRate),
		Strained: r.Strained, Queued: r.Queued, Overrun: r.Overrun, Distant: r.Distant, Guarded: r.Guarded, Calls: uint32(r.Calls)}
	out.HasQuiet = r.QuietRate >= formerQuietRate
	out.Harmed = out.HasQuiet && r.Guarded
	for i, d := range slices.Concat(r.Loud, r.Parts) {
		out.Tenants = append(out.Tenants, &internalpb.TenantDemand{Tenant: uint32(d.Tenant), Weight: float32(d.Weight),
			Asked: float32(d.Done), Done: float32(d.Done), Wanting: float32(d.Presence), Busy: i < len(r.Loud)})
	}
	return out
}

func decodeReport(r *internalpb.DemandReport) policy.Report {
	out := policy.Report{Work: float64(r.Asked), QuietRate: float64(r.Light) / lightPerCommand,
		QuietWork: float64(r.QuietWork), QuietWorkMax: float64(r.QuietWorkMax), ReservedRate: float64(r.ReservedRate),
		Strained: r.Strained || r.Harmed, Distant: r.Distant, Queued: r.Queued, Overrun: r.Overrun, Guarded: r.Guarded, Calls: float64(r.Calls)}
	for _, d := range r.Tenants {
		demand := policy.Demand{Tenant: proto.TenantID(d.Tenant), Weight: float64(d.Weight), Done: float64(d.Done), Presence: float64(d.Wanting)}
		if d.Busy {
			out.Loud = append(out.Loud, demand)
		} else {
			out.Parts = append(out.Parts, demand)
		}
	}
	return out
}
