package consumer

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// laggingTenantsMax bounds the series of the metric of lags.
const laggingTenantsMax = 100

// survey is what one pass has learned of all consumers.
type survey struct {
	byState map[vipkvpb.ConsumerState]int
	lagMs   map[string]int64 // the largest lag of each tenant, by name
}

func newSurvey() *survey {
	return &survey{byState: map[vipkvpb.ConsumerState]int{}, lagMs: map[string]int64{}}
}

func (s *survey) add(tenant string, c *vipkvpb.Consumer) {
	s.byState[c.State]++
	s.lagMs[tenant] = max(s.lagMs[tenant], c.LagMs)
}

func countDesc() *prometheus.Desc {
	return prometheus.NewDesc("vipkv_consumers",
		"Registered consumers of active tenants, by state. Only the node that leads the system range counts them.",
		[]string{"state"}, nil)
}

func lagDesc() *prometheus.Desc {
	return prometheus.NewDesc("vipkv_consumer_lag_seconds",
		"Lag of a tenant's slowest consumer, for the 100 tenants with the largest lags. Only the node that leads the system range has it.",
		[]string{"tenant"}, nil)
}

// Describe implements prometheus.Collector.
func (r *Registry) Describe(out chan<- *prometheus.Desc) {
	out <- countDesc()
	out <- lagDesc()
}

// Collect implements prometheus.Collector.
func (r *Registry) Collect(out chan<- prometheus.Metric) {
	s := r.survey.Load()
	if s == nil || !r.cfg.LeadsSystemRange() {
		s = newSurvey()
	}
	for _, state := range []vipkvpb.ConsumerState{active, expired, yielded, lost} {
		name := strings.ToLower(strings.TrimPrefix(state.String(), "CONSUMER_STATE_"))
		out <- prometheus.MustNewConstMetric(countDesc(), prometheus.GaugeValue, float64(s.byState[state]), name)
	}
	tenants := slices.SortedFunc(maps.Keys(s.lagMs), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.lagMs[b], s.lagMs[a]), cmp.Compare(a, b))
	})
	for _, name := range tenants[:min(len(tenants), laggingTenantsMax)] {
		out <- prometheus.MustNewConstMetric(lagDesc(), prometheus.GaugeValue, float64(s.lagMs[name])/1000, name)
	}
}
