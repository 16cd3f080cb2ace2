package live

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/report"
)

// opsMin is the minimum number of acknowledged operations for a run to pass.
const opsMin = 100

// describe adds the run's settings and a description of the cluster to the report.
func (r *run) describe(v *view) {
	rep := r.work.Report
	rep.Name = "chaos run, suite " + r.p.Suite
	rep.Reproduce = []string{
		fmt.Sprintf("vipkv chaos run --plan PLAN --i-understand   # seed: %d", r.p.Seed)}
	rep.AddFact("run", "%s", r.id)
	rep.AddFact("suite", "%s", r.p.Suite)
	rep.AddFact("seed", "%d", r.p.Seed)
	rep.AddFact("cluster", "%s, version %s, %d nodes",
		v.status.ClusterId, v.status.Version, len(v.nodes))
	rep.AddFact("workloads", "%s", strings.Join(r.p.Workloads, ", "))
	rep.AddFact("rate", "%v operations a second; %d probe writes a second to each of %d keys",
		r.p.Rate, probeRate, r.probeKeys())
	rep.AddFact("harness", "%s/%s, %d CPUs", runtime.GOOS, runtime.GOARCH, runtime.NumCPU())
	rep.AddFact("tenant", "%s", r.tenantName)
}

// conclude stops the load, judges the run, and completes the report. cause is the reason for an early end, or nil.
func (r *run) conclude(ctx context.Context, cause error) (rep *report.Run, err error) {
	r.probes.Stop()
	rep = r.work.Finish(ctx)
	ctx, cancel := context.WithTimeout(ctx, finalTimeout)
	defer cancel()
	rep.AddProblem(r.probes.Final(ctx))
	m := &measurements{faults: rep.Faults, recovery: r.mu.recovery, ok: history.CountAll(rep.Ops).OK}
	// The probes count time from their own start. Adding shift makes their times count from the start of the workloads.
	probes, shift := r.probes.Ops(), r.probes.Began.Sub(r.work.Began).Nanoseconds()
	for i := range probes {
		probes[i].Invoke, probes[i].Return = probes[i].Invoke+shift, probes[i].Return+shift
		if probes[i].Kind == history.Write {
			m.probes = append(m.probes, probes[i])
		}
	}
	rep.Ops, rep.Group = append(rep.Ops, probes...), groupOf
	// If a write of a probe was lost, the final read returns an older version, and this checker reports it.
	rep.Verdicts = append(rep.Verdicts, check.NewTimestamps(check.TimestampOptions{}).Check(probes))
	rep.AddFact("probes saw", "%v", history.CountAll(probes))
	rep.AddFact("recovery", "%v at most, from an undo until the cluster was healthy",
		m.recovery.Round(100*time.Millisecond))
	r.gapFacts(m)
	if errors.Is(cause, context.Canceled) {
		rep.Aborted = "it was interrupted"
	} else if cause != nil {
		rep.Aborted = cause.Error()
	}
	if len(r.steps) > 0 && len(rep.Faults) == 0 {
		rep.Doubts = []string{"no fault was injected"}
	}
	rep.Budgets, err = m.judge(r.p.Budgets)
	return rep, err
}

// gapFacts adds one fact to the report for each kind of fault: the longest gap that any of its injections caused.
func (r *run) gapFacts(m *measurements) {
	count := map[string]int{}
	for _, f := range m.faults {
		count[f.Name]++
	}
	for _, name := range slices.Sorted(maps.Keys(count)) {
		gap := m.longestGap(func(f history.Fault) bool { return f.Name == name })
		r.work.Report.AddFact("gap: "+name, "at most %v without an acknowledged write; injections: %d",
			gap.Round(time.Millisecond), count[name])
	}
}

// groupOf returns the name of the row in which the report shows an operation. Each probe has a row, because it measures
// one range. The other operations are grouped by workload and tenant.
func groupOf(op *history.Op) string {
	switch {
	case op.Workload == probeName:
		return "probe" + op.Key[strings.LastIndexByte(op.Key, '/'):]
	case op.Tenant != "":
		return op.Workload + " " + op.Tenant
	}
	return op.Workload
}

// FormatReport formats a report for a terminal.
func FormatReport(r *report.Run) string {
	var b strings.Builder
	outcome, reasons := r.Conclude()
	took := r.Ended.Sub(r.Began).Round(time.Second)
	fmt.Fprintf(&b, "%s: %s, %v\n", strings.ToUpper(string(outcome)), r.Name, took)
	for _, why := range reasons {
		fmt.Fprintf(&b, "  %s\n", why)
	}
	b.WriteByte('\n')
	for _, f := range r.Facts {
		fmt.Fprintf(&b, "%-22s %s\n", f.Name, f.Value)
	}
	b.WriteByte('\n')
	for i := range r.Verdicts {
		v := &r.Verdicts[i]
		fmt.Fprintf(&b, "checked  %-11s %-26s %-9s %d operations\n",
			v.Workload, v.Checker, v.Outcome, v.Ops)
		if v.Outcome == check.Fail && len(v.Anomalies) > 0 {
			fmt.Fprintf(&b, "         %s: %s\n", v.Anomalies[0].Name, v.Anomalies[0].Text)
		}
	}
	for _, f := range r.Faults {
		fmt.Fprintf(&b, "fault    %-16s %-16s %5.1fs  %s\n", f.Name, f.Target,
			time.Duration(f.End-f.Start).Seconds(), f.Evidence)
	}
	for _, s := range r.Skipped {
		fmt.Fprintf(&b, "skipped  %-16s %-16s         %s\n", s.Fault, s.Target, s.Reason)
	}
	for _, x := range r.Budgets {
		verdict := "kept"
		if !x.OK {
			verdict = "BROKEN"
		}
		fmt.Fprintf(&b, "budget   %-16s %-24s %s (limit %s)\n", x.Name, verdict, x.Value, x.Limit)
	}
	return b.String()
}
