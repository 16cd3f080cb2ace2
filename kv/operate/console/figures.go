package console

import (
	"fmt"
	"math"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// chartPointsMin is how many steps of time a chart shows at least.
const chartPointsMin = 24

// figures turns the nodes' figures into charts. The response may be nil.
type figures struct {
	*vipkvpb.GetFiguresResponse
	err error
}

func newFigures(resp *vipkvpb.GetFiguresResponse, err error) figures { return figures{resp, err} }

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
	// A young cluster has nothing at the beginning of the window.
	skip := max(0, int(f.GetPoints())-chartPointsMin)
	for _, l := range lines {
		if i := slices.IndexFunc(l.Values, func(v float64) bool { return !math.IsNaN(v) }); i >= 0 {
			skip = min(skip, i)
		}
	}
	for i := range lines {
		lines[i].Values = lines[i].Values[min(skip, len(lines[i].Values)):]
	}
	return widget{Title: title, Note: note, Width: width, Error: failure(f.err, f.GetSilent()...),
		Empty: "Nothing was measured in this time.",
		Chart: &chart{Unit: unit, StartMs: f.GetStartMs() + int64(skip+1)*f.GetStepMs(), StepMs: f.GetStepMs(), Lines: lines}}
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
