package console

import (
	"fmt"
	"math"
	"slices"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// chartPointsMin is how many steps of time a chart shows at least.
const chartPointsMin = 12

// figures turns the nodes' figures into charts. The response may be nil.
type figures struct {
	*vipkvpb.GetFiguresResponse
	err   error
	nowMs int64
}

func newFigures(resp *vipkvpb.GetFiguresResponse, err error) figures {
	return figures{resp, err, time.Now().UnixMilli()}
}

// series returns a figure of a node, or of all nodes for 0.
func (f figures) series(name string, node uint64) points {
	for _, s := range f.GetSeries() {
		if s.Name == name && s.NodeId == node {
			return s.Values
		}
	}
	return nil
}

// latencies returns the latencies of a kind over all nodes.
func (f figures) latencies(kind string) []*vipkvpb.LatencySeries {
	return slices.DeleteFunc(slices.Clone(f.GetLatencies()),
		func(l *vipkvpb.LatencySeries) bool { return l.Kind != kind || l.NodeId != 0 })
}

// total returns the latency of "all", "reads" or "writes", or nil.
func (f figures) total(name string) *vipkvpb.LatencySeries {
	for _, l := range f.latencies("total") {
		if l.Name == name {
			return l
		}
	}
	return nil
}

// latest returns the newest value, or NaN. It skips the last two points if they are still empty.
func (p points) latest() float64 {
	for _, v := range slices.Backward(p[max(0, len(p)-3):]) {
		if !math.IsNaN(v) {
			return v
		}
	}
	return math.NaN()
}

func (f figures) chart(title, note, unit string, width int, lines ...line) widget {
	lines = slices.DeleteFunc(append([]line{}, lines...), func(l line) bool { return len(l.Values) == 0 })
	// A young cluster has nothing at the beginning of the window. All charts of a page skip the same time.
	skip := max(0, int(f.GetPoints())-chartPointsMin)
	if i := slices.IndexFunc(f.series("calls", 0), known); i >= 0 {
		skip = min(skip, i)
	}
	gaps, missed := f.gaps(), 0
	if endMs := f.pointMs(int(f.GetPoints()) - 1); f.err != nil && f.GetStepMs() > 0 && f.nowMs > endMs {
		missed = int(min((f.nowMs-endMs)/f.StepMs, int64(f.Points)))
		gaps = append(gaps, gap{endMs, f.nowMs, "the cluster does not answer"})
	}
	for i := range lines {
		lines[i].Values = slices.Concat(lines[i].Values[min(skip, len(lines[i].Values)):], unknownPoints(missed))
	}
	return widget{Title: title, Note: note, Width: width, Error: failure(f.err, f.GetSilent()...),
		Empty: "Nothing was measured in this time.",
		Chart: &chart{Unit: unit, StartMs: f.pointMs(skip), StepMs: f.GetStepMs(), Lines: lines, Gaps: gaps}}
}

func known(v float64) bool { return !math.IsNaN(v) }

func unknownPoints(n int) points { return slices.Repeat(points{math.NaN()}, n) }

// pointMs returns the time at which a point is drawn, which is the end of its step.
func (f figures) pointMs(i int) int64 { return f.GetStartMs() + int64(i+1)*f.GetStepMs() }

// gaps returns the times in which a node that had been measured was down. A restart within one step shows in its uptime.
func (f figures) gaps() (gaps []gap) {
	for _, s := range f.GetSeries() {
		if s.Name != "calls" || s.NodeId == 0 {
			continue
		}
		add := func(from, to int) {
			gaps = append(gaps, gap{f.pointMs(from), f.pointMs(to), fmt.Sprint("no figures from node ", s.NodeId)})
		}
		last, uptime := -1, f.series("uptime", s.NodeId)
		for i, v := range s.Values {
			if !known(v) {
				continue
			}
			if last >= 0 && (last < i-1 || len(uptime) > i && uptime[i] < uptime[last]) {
				add(last, i)
			}
			last = i
		}
		silent := slices.ContainsFunc(f.Silent, func(n *vipkvpb.SilentNode) bool { return n.NodeId == s.NodeId })
		if silent && last >= 0 && last < len(s.Values)-1 {
			add(last, len(s.Values)-1)
		}
	}
	return gaps
}

// ofNode returns the figures of one node, as if they were those of the cluster.
func (f figures) ofNode(node uint64) figures {
	one := &vipkvpb.GetFiguresResponse{StartMs: f.GetStartMs(), StepMs: f.GetStepMs(), Points: f.GetPoints()}
	for _, s := range f.GetSeries() {
		if s.NodeId == node {
			one.Series = append(one.Series, s, &vipkvpb.FigureSeries{Name: s.Name, Values: s.Values})
		}
	}
	for _, l := range f.GetLatencies() {
		if l.NodeId == node {
			one.Latencies = append(one.Latencies, &vipkvpb.LatencySeries{Kind: l.Kind, Name: l.Name, P50Ms: l.P50Ms, P99Ms: l.P99Ms})
		}
	}
	one.Silent = slices.DeleteFunc(slices.Clone(f.GetSilent()), func(n *vipkvpb.SilentNode) bool { return n.NodeId != node })
	return figures{one, f.err, f.nowMs}
}

// byNode returns a chart with a line for each node.
func (f figures) byNode(title, note, unit, name string) widget {
	var lines []line
	for _, s := range f.GetSeries() {
		if s.Name == name && s.NodeId != 0 {
			lines = append(lines, line{Name: fmt.Sprint("node ", s.NodeId), Values: s.Values,
				Colour: fmt.Sprint("line", (s.NodeId-1)%10)})
		}
	}
	return f.chart(title, note, unit, 4, lines...)
}

func (f figures) percentiles(title, name string, width int) widget {
	l := f.total(name)
	return f.chart(title, "median and 99th percentile", "ms", width,
		line{Name: "p50", Values: l.GetP50Ms()}, line{Name: "p99", Values: l.GetP99Ms()})
}

// failures returns the lines of the calls that failed or were refused.
func (f figures) failures() []line {
	return []line{{"errors", f.series("errors", 0), string(bad)}, {"throttled", f.series("throttled", 0), string(warn)}}
}
