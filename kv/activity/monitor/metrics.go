package monitor

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto/phase"
)

// metrics exports the phases of calls, as of the end of the last step. It implements prometheus.Collector.
type metrics struct {
	desc *prometheus.Desc

	mu     sync.Mutex
	phases [phase.Count]tally // since the node started
}

func newMetrics(m *Monitor) *metrics {
	x := &metrics{desc: prometheus.NewDesc("vipkv_call_phase_seconds",
		"Time of tenants' calls to this node, by phase. A busy node estimates it from a sample.", []string{"phase"}, nil)}
	m.cfg.Registerer.MustRegister(x, prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_slow_calls_total", Help: "Calls of tenants that took 200 ms or longer.",
	}, func() float64 { return float64(m.slow.Load()) }))
	return x
}

func (x *metrics) addPhase(p phase.Phase, t *tally) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.phases[p].add(t)
}

// Describe implements prometheus.Collector.
func (x *metrics) Describe(out chan<- *prometheus.Desc) { out <- x.desc }

// Collect implements prometheus.Collector.
func (x *metrics) Collect(out chan<- prometheus.Metric) {
	var all []prometheus.Metric
	x.mu.Lock()
	for p := range phase.Count {
		all = append(all, x.phases[p].Metric(x.desc, p.String()))
	}
	x.mu.Unlock()
	for _, metric := range all {
		out <- metric
	}
}
