package member

import (
	"github.com/prometheus/client_golang/prometheus"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// survivalMetrics exports which failures the cluster survives, as the placement driver has last reported it.
type survivalMetrics struct {
	health                 func() (*internalpb.ClusterHealth, bool)
	nodes, domains, atRisk *prometheus.Desc
}

func newSurvivalMetrics(health func() (*internalpb.ClusterHealth, bool)) *survivalMetrics {
	return &survivalMetrics{health: health,
		nodes: prometheus.NewDesc("vipkv_cluster_node_failures_survived",
			"How many more nodes may fail, whichever they are, before a range loses its quorum.", nil, nil),
		domains: prometheus.NewDesc("vipkv_cluster_failure_domains",
			"Regions, zones, racks or hosts that have nodes.", []string{"level"}, nil),
		atRisk: prometheus.NewDesc("vipkv_cluster_ranges_at_risk",
			"Ranges that the loss of a region, zone, rack or host would stop. A domain without any has no series.",
			[]string{"level", "domain"}, nil)}
}

// Describe implements prometheus.Collector.
func (m *survivalMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.nodes
	out <- m.domains
	out <- m.atRisk
}

// Collect implements prometheus.Collector.
func (m *survivalMetrics) Collect(out chan<- prometheus.Metric) {
	h, _ := m.health()
	s := h.GetSurvival()
	if s == nil {
		return
	}
	out <- prometheus.MustNewConstMetric(m.nodes, prometheus.GaugeValue, float64(s.Nodes))
	for _, l := range s.Levels {
		out <- prometheus.MustNewConstMetric(m.domains, prometheus.GaugeValue, float64(l.Domains), l.Level)
		ranges := map[string]uint32{} // labels with slashes can give two domains one name
		for _, d := range l.AtRisk {
			ranges[d.Name] += d.Ranges
		}
		for name, n := range ranges {
			out <- prometheus.MustNewConstMetric(m.atRisk, prometheus.GaugeValue, float64(n), l.Level, name)
		}
	}
}
