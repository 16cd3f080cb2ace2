package pair

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
)

// metrics describes the pair. Only the runner's node has samples.
type metrics struct{ lag, linkUp, tenants, ready, unprotected, refusing, copyBytes, copyTime *prometheus.Desc }

func newMetrics() metrics {
	return metrics{
		lag: prometheus.NewDesc("vipkv_standby_lag_seconds",
			"How far the slowest standby is behind its primary. Only the placement driver's node of a paired cluster reports it.", nil, nil),
		linkUp:      prometheus.NewDesc("vipkv_standby_link_up", "1 if the paired cluster has answered the last call, otherwise 0.", nil, nil),
		tenants:     prometheus.NewDesc("vipkv_standby_tenants", "Paired tenants, by this cluster's role and their state.", []string{"role", "state"}, nil),
		ready:       prometheus.NewDesc("vipkv_standby_ready", "1 if vipkv standby status finds the pair ready for the loss of a site, otherwise 0.", nil, nil),
		unprotected: prometheus.NewDesc("vipkv_standby_unprotected_tenants", "Tenants of a paired cluster that have no standby.", nil, nil),
		refusing:    prometheus.NewDesc("vipkv_standby_refusing_tenants", "Tenants whose writes are refused because of their bound on the lag.", nil, nil),
		copyBytes:   prometheus.NewDesc("vipkv_standby_copy_left_bytes", "Estimate of what the first copies in progress have left.", nil, nil),
		copyTime:    prometheus.NewDesc("vipkv_standby_copy_left_seconds", "Estimate of the time that the longest first copy has left; 0 if unknown.", nil, nil),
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
	out <- s.metrics.ready
	out <- s.metrics.unprotected
	out <- s.metrics.refusing
	out <- s.metrics.copyBytes
	out <- s.metrics.copyTime
}

// Collect implements prometheus.Collector.
func (s *Service) Collect(out chan<- prometheus.Metric) {
	r := s.runner.Load()
	if r == nil {
		return
	}
	st, up, ready, refusing := r.reported.Load(), 0.0, 0.0, 0.0
	if st.GetSummary() == nil {
		return
	}
	if st.Summary.Connected {
		up = 1
	}
	if st.Summary.Readiness.GetReady() {
		ready = 1
	}
	out <- prometheus.MustNewConstMetric(s.metrics.lag, prometheus.GaugeValue, float64(st.Summary.LagMs)/1000)
	out <- prometheus.MustNewConstMetric(s.metrics.linkUp, prometheus.GaugeValue, up)
	counts := map[[2]string]float64{}
	var copyBytes, copyTime float64
	for _, t := range st.Tenants {
		counts[[2]string{proto.Word(t.Role), proto.Word(t.State)}]++
		copyBytes += float64(t.Copy.GetTotalBytes() - t.Copy.GetDoneBytes())
		copyTime = max(copyTime, float64(t.Copy.GetLeftMs())/1000)
		if t.WritesRefused {
			refusing++
		}
	}
	out <- prometheus.MustNewConstMetric(s.metrics.ready, prometheus.GaugeValue, ready)
	out <- prometheus.MustNewConstMetric(s.metrics.unprotected, prometheus.GaugeValue, float64(st.Summary.Readiness.GetUnprotected().GetCount()))
	out <- prometheus.MustNewConstMetric(s.metrics.refusing, prometheus.GaugeValue, refusing)
	out <- prometheus.MustNewConstMetric(s.metrics.copyBytes, prometheus.GaugeValue, copyBytes)
	out <- prometheus.MustNewConstMetric(s.metrics.copyTime, prometheus.GaugeValue, copyTime)
	for labels, n := range counts {
		out <- prometheus.MustNewConstMetric(s.metrics.tenants, prometheus.GaugeValue, n, labels[:]...)
	}
}
