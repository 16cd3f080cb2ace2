package pair

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
)

// metrics describes the pair. Only the runner's node has samples.
type metrics struct{ lag, linkUp, tenants *prometheus.Desc }

func newMetrics() metrics {
	return metrics{
		lag: prometheus.NewDesc("vipkv_standby_lag_seconds",
			"How far the slowest standby is behind its primary. Only the placement driver's node of a paired cluster reports it.", nil, nil),
		linkUp:  prometheus.NewDesc("vipkv_standby_link_up", "1 if the paired cluster has answered the last call, otherwise 0.", nil, nil),
		tenants: prometheus.NewDesc("vipkv_standby_tenants", "Paired tenants, by this cluster's role and their state.", []string{"role", "state"}, nil),
	}
}

// report keeps the status for Collect, which must not wait.
func (r *runner) report(ctx context.Context) error {
	st, err := r.status(ctx, "")
	r.reported.Store(st)
	return err
}

// Describe implements prometheus.Collector.
func (s *Service) Describe(out chan<- *prometheus.Desc) {
	out <- s.metrics.lag
	out <- s.metrics.linkUp
	out <- s.metrics.tenants
}

// Collect implements prometheus.Collector.
func (s *Service) Collect(out chan<- prometheus.Metric) {
	r := s.runner.Load()
	if r == nil {
		return
	}
	st, up := r.reported.Load(), 0.0
	if st.GetSummary() == nil {
		return
	}
	if st.Summary.Connected {
		up = 1
	}
	out <- prometheus.MustNewConstMetric(s.metrics.lag, prometheus.GaugeValue, float64(st.Summary.LagMs)/1000)
	out <- prometheus.MustNewConstMetric(s.metrics.linkUp, prometheus.GaugeValue, up)
	counts := map[[2]string]float64{}
	for _, t := range st.Tenants {
		counts[[2]string{proto.Word(t.Role), proto.Word(t.State)}]++
	}
	for labels, n := range counts {
		out <- prometheus.MustNewConstMetric(s.metrics.tenants, prometheus.GaugeValue, n, labels[:]...)
	}
}
