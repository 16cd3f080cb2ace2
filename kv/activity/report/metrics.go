package report

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/kv/activity/histogram"
)

// metrics exports the calls of chosen tenants by name. It implements prometheus.Collector.
type metrics struct {
	latency, failures, refusals *prometheus.Desc
	chosen                      atomic.Pointer[map[string]*series] // never changed in place
}

// series counts a tenant's attempts since it was chosen.
type series struct {
	mu       sync.Mutex
	latency  histogram.Histogram
	outcomes [ignored]uint64
}

func newMetrics(r prometheus.Registerer) *metrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help+" Only the tenants in the setting metrics-tenants are shown.", labels, nil)
	}
	m := &metrics{
		latency:  desc("vipkv_tenant_call_seconds", "Time of a tenant's served calls, with the SDK's retries.", "name"),
		failures: desc("vipkv_tenant_failures_total", "Attempts of a tenant that failed through no fault of the caller.", "name"),
		refusals: desc("vipkv_tenant_refusals_total", "Refused attempts of a tenant, by cause.", "name", "cause"),
	}
	m.chosen.Store(&map[string]*series{})
	r.MustRegister(m)
	return m
}

// ExportTenants chooses the tenants that have metrics. A new one is counted from the next slot on.
func (r *Recorder) ExportTenants(names []string) {
	chosen := map[string]*series{}
	for _, name := range names {
		chosen[name] = cmp.Or(r.metrics.of(name), &series{})
	}
	r.metrics.chosen.Store(&chosen)
}

// of returns the series of a chosen tenant, or nil.
func (m *metrics) of(name string) *series { return (*m.chosen.Load())[name] }

func (s *series) addAttempt(took time.Duration, o outcome, waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outcomes[o]++
	if o == served && !waits {
		s.latency.Observe(took, 1)
	}
}

func (s *series) addUnsent(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outcomes[unsent] += n
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.latency
	out <- m.failures
	out <- m.refusals
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	for name, s := range *m.chosen.Load() {
		s.mu.Lock()
		latency, outcomes := s.latency.Metric(m.latency, name), s.outcomes
		s.mu.Unlock()
		out <- latency
		out <- prometheus.MustNewConstMetric(m.failures, prometheus.CounterValue, float64(outcomes[failed]), name)
		for o := range causes {
			out <- prometheus.MustNewConstMetric(m.refusals, prometheus.CounterValue, float64(outcomes[o]), name, o.cause())
		}
	}
}
