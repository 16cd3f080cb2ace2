package tenants

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	servicereport "github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func reportMoment(ms int64) string { return input.FormatTime(time.UnixMilli(ms)) }

func reportLatency(ms *float64) string {
	if ms == nil {
		return "-"
	}
	return fmt.Sprintf("%.1f ms", *ms)
}

func reportAvailability(s *vipkvpb.ReportStep) string {
	if s.Availability == nil {
		return "idle"
	}
	return servicereport.Percent(*s.Availability)
}

func reportCells(c *vipkvpb.ReportCalls, first ...string) []string {
	return append(first, cli.U64(c.Served), cli.U64(c.Failed), cli.U64(c.Refused), reportLatency(c.P50Ms), reportLatency(c.P99Ms))
}

func printTenantReport(a *cli.App, r *vipkvpb.TenantReport) error {
	if r.Incomplete {
		a.Note("a node does not answer, so the last minute of its calls may be missing")
	}
	if int(r.OutageCount) > len(r.Outages) {
		a.Note(fmt.Sprintf("only the %d longest of %d outages are listed", len(r.Outages), r.OutageCount))
	}
	t := r.Total
	lines := []string{
		fmt.Sprintf("tenant %s from %s to %s", r.Tenant, reportMoment(r.Period.FromMs), reportMoment(r.Period.ToMs)),
		fmt.Sprintf("availability: %s (available %s, unavailable %s, no data %s, idle %s)", reportAvailability(t),
			servicereport.Duration(t.AvailableMs), servicereport.Duration(t.UnavailableMs), servicereport.Duration(t.NoDataMs), servicereport.Duration(t.IdleMs)),
		fmt.Sprintf("latency with retries: p50 %s, p99 %s; slow calls %d", reportLatency(t.Calls.P50Ms), reportLatency(t.Calls.P99Ms), r.SlowCalls),
		fmt.Sprintf("attempts: served %d, failed %d, refused %d", t.Calls.Served, t.Calls.Failed, t.Calls.Refused),
	}
	if r.ReservedUnitsPerSecond > 0 || t.RefusedBelowReserved > 0 {
		lines = append(lines, fmt.Sprintf("refused below the reserved rate: %d (now reserved: %d units a second)",
			t.RefusedBelowReserved, r.ReservedUnitsPerSecond))
	}
	err := a.Printf("%s\n", strings.Join(lines, "\n"))
	for _, table := range tenantReportTables(r) {
		if err == nil && len(table) > 1 {
			err = cmp.Or(a.Printf("\n"), a.Table(table))
		}
	}
	return err
}

func tenantReportTables(r *vipkvpb.TenantReport) [][][]string {
	outages := [][]string{{"OUTAGE", "UNTIL", "LASTED", "WITHOUT DATA"}}
	for _, o := range r.Outages {
		outages = append(outages, []string{reportMoment(o.FromMs), reportMoment(o.ToMs), servicereport.Duration(o.ToMs - o.FromMs), servicereport.Duration(o.NoDataMs)})
	}
	steps := [][]string{{"FROM", "AVAILABILITY", "SERVED", "FAILED", "REFUSED", "P50", "P99"}}
	for _, s := range r.Steps {
		steps = append(steps, reportCells(s.Calls, reportMoment(max(s.StartMs, r.Period.FromMs)), reportAvailability(s)))
	}
	operations := [][]string{{"OPERATION", "SERVED", "FAILED", "REFUSED", "P50", "P99"}}
	for _, op := range r.Operations {
		operations = append(operations, reportCells(op.Calls, op.Name))
	}
	refusals := [][]string{{"CAUSE", "REFUSED"}}
	for _, c := range r.Total.Refusals {
		refusals = append(refusals, []string{c.Cause, cli.U64(c.Count)})
	}
	phases := [][]string{{"PHASE", "TIME OF SLOW CALLS"}}
	for _, p := range r.SlowPhases {
		if p.Share >= 0.01 {
			phases = append(phases, []string{p.Name, fmt.Sprintf("%.0f %%", 100*p.Share)})
		}
	}
	callers := func(kind string, list []*vipkvpb.ReportCaller) [][]string {
		rows := [][]string{{kind, "NAME", "ATTEMPTS", "REFUSED"}}
		for _, c := range list {
			name := "-"
			if len(c.Name) > 0 {
				name = cli.Quote(c.Name)
			}
			rows = append(rows, []string{c.Pseudonym, name, cli.U64(c.Attempts), cli.U64(c.Refused)})
		}
		return rows
	}
	return [][][]string{outages, steps, operations, refusals, phases, callers("USER", r.Users), callers("CONVERSATION", r.Conversations)}
}

// reportList converts a list. The result is not nil, so that it is printed as [].
func reportList[T any](list []T, convert func(T) cli.Object) []cli.Object {
	out := make([]cli.Object, len(list))
	for i, entry := range list {
		out[i] = convert(entry)
	}
	return out
}

func tenantReportJSON(r *vipkvpb.TenantReport) cli.Object {
	calls := func(c *vipkvpb.ReportCalls, o cli.Object) cli.Object {
		o["served"], o["failed"], o["refused"], o["p50_ms"], o["p99_ms"] = c.Served, c.Failed, c.Refused, c.P50Ms, c.P99Ms
		return o
	}
	span := func(fromMs, toMs int64, o cli.Object) cli.Object {
		o["from"], o["from_ms"], o["to"], o["to_ms"] = reportMoment(fromMs), fromMs, reportMoment(toMs), toMs
		return o
	}
	figures := func(s *vipkvpb.ReportStep) cli.Object {
		refusals := cli.Object{}
		for _, c := range s.Refusals {
			refusals[c.Cause] = c.Count
		}
		return calls(s.Calls, cli.Object{"availability": s.Availability, "available_ms": s.AvailableMs, "unavailable_ms": s.UnavailableMs,
			"no_data_ms": s.NoDataMs, "idle_ms": s.IdleMs, "refusals": refusals, "refused_below_reserved": s.RefusedBelowReserved})
	}
	caller := func(c *vipkvpb.ReportCaller) cli.Object {
		o := cli.Object{"pseudonym": c.Pseudonym, "name": nil, "attempts": c.Attempts, "refused": c.Refused}
		if len(c.Name) > 0 {
			o.Bytes("name", c.Name)
		}
		return o
	}
	p := r.Period
	return span(p.FromMs, p.ToMs, cli.Object{"tenant": r.Tenant, "step_ms": p.StepMs, "reserved_units_per_second": r.ReservedUnitsPerSecond,
		"incomplete": r.Incomplete, "total": figures(r.Total), "outage_count": r.OutageCount, "slow_calls": r.SlowCalls,
		"users": reportList(r.Users, caller), "conversations": reportList(r.Conversations, caller),
		"steps": reportList(r.Steps, func(s *vipkvpb.ReportStep) cli.Object {
			return span(max(s.StartMs, p.FromMs), min(s.StartMs+p.StepMs, p.ToMs), figures(s))
		}),
		"operations": reportList(r.Operations, func(op *vipkvpb.ReportOperation) cli.Object { return calls(op.Calls, cli.Object{"name": op.Name}) }),
		"outages": reportList(r.Outages, func(o *vipkvpb.ReportOutage) cli.Object {
			return span(o.FromMs, o.ToMs, cli.Object{"no_data_ms": o.NoDataMs})
		}),
		"slow_phases": reportList(r.SlowPhases, func(p *vipkvpb.ReportPhase) cli.Object { return cli.Object{"name": p.Name, "share": p.Share} }),
	})
}
