package report

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/activity/histogram"
	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/phase"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// slowCall is the latency from which a call's phases are added up.
const slowCall = 200 * time.Millisecond

// The places in counts.slowUs.
const (
	inRetries = iota
	untimed
	firstPhase
)

// counts are the figures that can be added up over processes and over time.
type counts struct {
	operations    []operation
	refusals      [causes]uint64
	belowReserved uint64
	slow          uint64
	slowUs        [firstPhase + phase.Count]uint64
}

// operation counts the attempts at one method.
type operation struct {
	name                    string
	served, failed, refused uint64
	latency                 histogram.Histogram
}

// of returns the counts of an operation, which are valid until the next call.
func (c *counts) of(name string) *operation {
	for i := range c.operations {
		if c.operations[i].name == name {
			return &c.operations[i]
		}
	}
	c.operations = append(c.operations, operation{name: name})
	return &c.operations[len(c.operations)-1]
}

func (c *counts) addAttempt(e *admission.Ended, o outcome, waits bool) {
	op := c.of(strings.TrimPrefix(e.Method, "/vipkv.v1."))
	switch {
	case o.refused():
		op.refused++
		c.refusals[o]++
	case o == failed:
		op.failed++
	case waits:
		op.served++
	default:
		op.served++
		op.latency.Observe(e.Latency(), 1)
		if e.Latency() >= slowCall {
			c.addSlow(e)
		}
	}
}

func (c *counts) addSlow(e *admission.Ended) {
	c.slow++
	c.slowUs[inRetries] += uint64((e.Latency() - e.Took).Microseconds())
	rest := e.Took.Microseconds()
	if e.Times == nil {
		c.slowUs[untimed] += uint64(rest)
		return
	}
	for p, ns := range e.Times.Nanos() {
		us := max(ns/1000, 0)
		c.slowUs[firstPhase+p] += uint64(us)
		rest -= us
	}
	c.slowUs[firstPhase+phase.Other] += uint64(max(rest, 0))
}

func (c *counts) encode() *internalpb.ReportRow {
	row := &internalpb.ReportRow{Refusals: trimmed(c.refusals[:]), RefusedBelowReserved: c.belowReserved,
		SlowCalls: c.slow, SlowUs: trimmed(c.slowUs[:])}
	for _, op := range c.operations {
		out := &internalpb.OperationCounts{Name: op.name, Served: op.served, Failed: op.failed, Refused: op.refused}
		for _, b := range op.latency.Buckets {
			out.Buckets, out.Counts = append(out.Buckets, b.Index), append(out.Counts, b.Count)
		}
		row.Operations = append(row.Operations, out)
	}
	return row
}

// trimmed returns a copy of a list without the zeros at its end.
func trimmed(list []uint64) []uint64 {
	for len(list) > 0 && list[len(list)-1] == 0 {
		list = list[:len(list)-1]
	}
	return slices.Clone(list)
}

// addEach adds one list to another. It ignores the entries that a newer release has appended.
func addEach(sums, list []uint64) {
	for i := range min(len(sums), len(list)) {
		sums[i] += list[i]
	}
}

func wellFormed(row *internalpb.ReportRow) bool {
	return row != nil && !slices.ContainsFunc(row.Operations, func(op *internalpb.OperationCounts) bool {
		return len(op.Buckets) != len(op.Counts) || slices.Contains(op.Counts, 0) ||
			len(op.Buckets) > 0 && slices.Max(op.Buckets) >= histogram.BucketCount
	})
}

func (c *counts) addRow(row storedRow) {
	for _, in := range row.Operations {
		op := c.of(in.Name)
		op.served, op.failed, op.refused = op.served+in.Served, op.failed+in.Failed, op.refused+in.Refused
		for i, index := range in.Buckets {
			op.latency.AddBucket(index, in.Counts[i])
		}
	}
	addEach(c.refusals[:], row.Refusals)
	addEach(c.slowUs[:], row.SlowUs)
	c.slow += row.SlowCalls
	c.belowReserved += row.RefusedBelowReserved
}

func (op *operation) calls() *vipkvpb.ReportCalls {
	calls := &vipkvpb.ReportCalls{Served: op.served, Failed: op.failed, Refused: op.refused}
	if op.latency.Count() > 0 {
		calls.P50Ms, calls.P99Ms = new(op.latency.QuantileMs(0.5)), new(op.latency.QuantileMs(0.99))
	}
	return calls
}

// step returns the counts of all operations together.
func (c *counts) step(startMs int64) *vipkvpb.ReportStep {
	var all operation
	for _, op := range c.operations {
		all.served, all.failed, all.refused = all.served+op.served, all.failed+op.failed, all.refused+op.refused
		all.latency.Merge(&op.latency)
	}
	step := &vipkvpb.ReportStep{StartMs: startMs, Calls: all.calls(), RefusedBelowReserved: c.belowReserved}
	for o, n := range c.refusals {
		if n > 0 {
			step.Refusals = append(step.Refusals, &vipkvpb.ReportRefusals{Cause: outcome(o).cause(), Count: n})
		}
	}
	return step
}

func (c *counts) byOperation() (list []*vipkvpb.ReportOperation) {
	for _, op := range c.operations {
		list = append(list, &vipkvpb.ReportOperation{Name: op.name, Calls: op.calls()})
	}
	slices.SortFunc(list, func(a, b *vipkvpb.ReportOperation) int {
		return cmp.Or(cmp.Compare(b.Calls.Served, a.Calls.Served), cmp.Compare(a.Name, b.Name))
	})
	return list
}

func (c *counts) slowPhases() (list []*vipkvpb.ReportPhase) {
	names := []string{inRetries: "retries", untimed: "untimed"}
	for p := range phase.Count {
		names = append(names, p.String())
	}
	var sum float64
	for _, us := range c.slowUs {
		sum += float64(us)
	}
	for i, us := range c.slowUs {
		if us > 0 {
			list = append(list, &vipkvpb.ReportPhase{Name: names[i], Share: float64(us) / sum})
		}
	}
	slices.SortStableFunc(list, func(a, b *vipkvpb.ReportPhase) int { return cmp.Compare(b.Share, a.Share) })
	return list
}
