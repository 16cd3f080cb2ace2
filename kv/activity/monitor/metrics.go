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

// Collect implements prometheus.Collector. The bounds double from 16 µs to 8 s.
func (x *metrics) Collect(out chan<- prometheus.Metric) {
	var all []prometheus.Metric
	x.mu.Lock()
	for p := range phase.Count {
		t, below := &x.phases[p], map[float64]uint64{}
		for bound := uint8(12); bound <= 88; bound += 4 {
			var n uint64
			for _, b := range t.buckets {
				if b.index < bound {
					n += b.count
				}
			}
			below[float64(uint64(2)<<(bound/4))/1e6] = n
		}
		all = append(all, prometheus.MustNewConstHistogram(x.desc, t.count(), float64(t.sumNs)/1e9, below, p.String()))
	}
	x.mu.Unlock()
	for _, metric := range all {
		out <- metric
	}
}
