package console

import (
	"context"
	"fmt"
	"slices"

	callphase "github.com/vipkv/vipkv/proto/phase"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

func phaseMeaning(name string) string {
	return map[string]string{
		"admit":     "checking the credential and the quota",
		"route":     "finding the leader, and pauses before retries",
		"forward":   "the network to the leader's node",
		"queue":     "waiting for the tenant's fair share",
		"latch":     "waiting for other writes to the keys",
		"timestamp": "getting a timestamp from the oracle",
		"confirm":   "proving that the leader still leads",
		"evaluate":  "reading the store and building the batch",
		"replicate": "syncing the log on a quorum, and applying",
		"other":     "the rest",
	}[name]
}

// summaryCells returns the cells for the columns Mean, p50, p99 and p99.9.
func summaryCells(w *vipkvpb.LatencySummary) []cell {
	return []cell{number(w.MeanMs, millis), number(w.P50Ms, millis), number(w.P99Ms, millis), number(w.P999Ms, millis)}
}

func (s *source) latencyPart(ctx context.Context, q query) []widget {
	f := newFigures(s.figures(ctx, q.window, 0))
	unused := func(l *vipkvpb.LatencySeries) bool { return l.Window.GetCount() == 0 }
	spent := func(l *vipkvpb.LatencySeries) float64 { return float64(l.Window.Count) * l.Window.MeanMs }
	phases, total := slices.DeleteFunc(f.latencies("phase"), unused), 0.0
	for _, l := range phases {
		total += spent(l)
	}
	byPhase := &table{Columns: []string{"Phase", "Meaning", ">Share of the time", ">Mean", ">p50", ">p99", ">p99.9"}, Brief: true}
	for _, l := range phases {
		byPhase.add(append([]cell{text(l.Name), prose(phaseMeaning(l.Name)), bar(spent(l)/total, 1, percent)},
			summaryCells(l.Window)...)...)
	}
	byOperation := newTable("Operation", ">Calls", ">Mean", ">p50", ">p99", ">p99.9")
	for _, l := range slices.DeleteFunc(f.latencies("operation"), unused) {
		byOperation.add(append([]cell{text(l.Name), number(float64(l.Window.Count), whole)}, summaryCells(l.Window)...)...)
	}
	const idle = "No tenant has called in this time."
	return []widget{
		f.percentiles("Reads", "reads", 6), f.percentiles("Writes", "writes", 6),
		f.phaseChart(phases),
		{Title: "Where the time goes", Note: "A busy node times a sample of its calls.", Empty: idle, Table: byPhase},
		{Title: "Operations", Empty: idle, Table: byOperation},
	}
}

// phaseChart stacks the time that a mean call spends in each phase. Not all calls pass through all phases.
func (f figures) phaseChart(phases []*vipkvpb.LatencySeries) widget {
	calls := make(points, f.GetPoints())
	for _, l := range phases {
		for i, n := range l.PerSecond {
			calls[i] = max(calls[i], n)
		}
	}
	var lines []line
	for _, l := range phases {
		values := make(points, len(l.MeanMs))
		for i, mean := range l.MeanMs {
			if !known(mean) {
				mean = 0
			}
			values[i] = mean * l.PerSecond[i] / calls[i] // NaN without calls
		}
		lines = append(lines, line{Name: l.Name, Values: values, Colour: "phase-" + l.Name})
	}
	w := f.chart("Phases", "the time of a mean call", "ms", 0, lines...)
	w.Chart.Style = "stacked"
	return w
}

func (s *source) slowPart(ctx context.Context, _ query) []widget {
	var slow *vipkvpb.ListSlowCallsResponse
	var err error
	var tenants names
	wait.All(wait.Real{}, func() { slow, err = s.slowCalls(ctx) }, func() { tenants = s.names(ctx) })
	t := newTable("Time", "Tenant", "Operation", "Result", ">Duration", "Phases", "Node", "Range and key hash")
	for _, c := range slow.GetCalls() {
		result := badge(c.Code, bad)
		if c.Code == "OK" {
			result.Tone = good
		}
		place := rangeCell(c.RangeId)
		place.Sub = c.KeyHash
		took := number(float64(c.ClientUs+c.TotalUs)/1000, millis)
		if c.ClientUs > 0 {
			took.Sub = millis(float64(c.ClientUs)/1000) + " earlier" // than this attempt
		}
		t.add(timeCell(c.TimeMs), tenantCell(c.TenantId, tenants.of(c.TenantId)), prose(c.Operation), result,
			took, phasesCell(c.Phases), nodeCell(c.NodeId), place)
	}
	w := widget{Title: "Slow calls", Error: failure(err, slow.GetSilent()...), Empty: "No call was slow.", Table: t}
	for p := range callphase.Count {
		w.Legend = append(w.Legend, line{Name: p.String(), Colour: "phase-" + p.String()})
	}
	if slow != nil {
		w.Note = fmt.Sprintf("Calls that took at least %s.", millis(float64(slow.ThresholdUs)/1000))
	}
	return []widget{w}
}

// phasesCell returns a stacked bar that names the longest phase.
func phasesCell(phases []*vipkvpb.CallPhase) cell {
	var total, longest uint64
	for _, p := range phases {
		total += p.Us
	}
	c := cell{Sub: "not timed"}
	for _, p := range phases {
		if p.Us == 0 {
			continue
		}
		part := phase{Name: p.Name, Text: p.Name + " " + millis(float64(p.Us)/1000), Share: float64(p.Us) / float64(total)}
		if c.Phases = append(c.Phases, part); p.Us > longest {
			longest, c.Sub = p.Us, part.Text
		}
	}
	return c
}
