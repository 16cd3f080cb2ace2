package monitor

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto/phase"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// chart adds up the answers of nodes, point by point.
type chart struct {
	ofTenant  bool
	measured  []bool // some node has measured the point
	values    map[string][]float64
	latencies map[string][]latencyPoint // by kind, a space and name
}

type latencyPoint struct {
	tally
	perSecond float64
}

func newChart(req *internalpb.StepsRequest) *chart {
	return &chart{ofTenant: req.Tenants, measured: make([]bool, req.Count), values: map[string][]float64{},
		latencies: map[string][]latencyPoint{}}
}

func rate(n uint64, ms int64) float64 { return float64(n) * 1000 / float64(ms) }

// points returns the points of a name, which it makes if there are none.
func points[T any](c *chart, in map[string][]T, name string) []T {
	if in[name] == nil {
		in[name] = make([]T, len(c.measured))
	}
	return in[name]
}

// add adds an answer that has passed checkSteps.
func (c *chart) add(answer *internalpb.StepsResponse) {
	for i, step := range answer.Steps {
		if step.MeasuredMs <= 0 {
			continue
		}
		c.measured[i] = true
		if !c.ofTenant {
			for j, name := range answer.Values {
				points(c, c.values, name)[i] += float64(step.Values[j])
			}
		}
		_ = eachTally(step.Tallies, func(id uint32, t *tally) {
			name := "total all"
			if c.ofTenant {
				points(c, c.values, "calls")[i] += rate(t.calls, step.MeasuredMs)
				points(c, c.values, "errors")[i] += rate(t.errors, step.MeasuredMs)
				points(c, c.values, "throttled")[i] += rate(t.throttled, step.MeasuredMs)
			} else {
				name = answer.Latencies[id]
			}
			p := &points(c, c.latencies, name)[i]
			p.add(t)
			p.perSecond += rate(t.calls, step.MeasuredMs)
		})
	}
}

// orGap returns v, or NaN if no node has measured point i.
func (c *chart) orGap(i int, v float64) float64 {
	if c.measured[i] {
		return v
	}
	return math.NaN()
}

// latencyNames returns the latencies that an answer has, in their order. The totals are there even without calls.
func (c *chart) latencyNames(node uint64) []string {
	if c.ofTenant {
		return []string{"total all"}
	}
	names := []string{"total all", "total reads", "total writes"}
	if node != 0 {
		return names
	}
	for _, name := range slices.Sorted(maps.Keys(c.latencies)) {
		if strings.HasPrefix(name, "operation ") {
			names = append(names, name)
		}
	}
	for p := range phase.Count {
		names = append(names, "phase "+p.String())
	}
	return names
}

// appendTo adds the chart's series to resp. node is 0 for the sum of all nodes.
func (c *chart) appendTo(resp *vipkvpb.GetFiguresResponse, node uint64) {
	for _, f := range figures() {
		if c.ofTenant && f.name != "calls" && f.name != "errors" && f.name != "throttled" {
			continue
		}
		unknown := !c.ofTenant && c.values[f.name] == nil // an older build does not measure it
		values := points(c, c.values, f.name)
		for i, v := range values {
			if values[i] = c.orGap(i, v); unknown {
				values[i] = math.NaN()
			}
		}
		resp.Series = append(resp.Series, &vipkvpb.FigureSeries{Name: f.name, Unit: f.unit, NodeId: node, Values: values})
	}
	for _, name := range c.latencyNames(node) {
		series := &vipkvpb.LatencySeries{NodeId: node}
		series.Kind, series.Name, _ = strings.Cut(name, " ")
		var window tally
		for i, p := range points(c, c.latencies, name) {
			window.add(&p.tally)
			series.PerSecond = append(series.PerSecond, c.orGap(i, p.perSecond))
			series.P50Ms, series.P99Ms = append(series.P50Ms, p.QuantileMs(0.5)), append(series.P99Ms, p.QuantileMs(0.99))
			series.MeanMs = append(series.MeanMs, float64(p.SumNs)/float64(p.Count())/1e6) // NaN without a call
		}
		series.Window = window.Summary(true)
		resp.Latencies = append(resp.Latencies, series)
	}
}
