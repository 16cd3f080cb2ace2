package quota

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
)

const (
	// warnAt is the part of a quota from which status and metrics warn.
	warnAt = 0.8
	// warningsShown bounds the warnings in the status, and the series of each resource in the metrics.
	warningsShown = 20
)

// The values of the label "resource".
const (
	resourceUnits   = "units"
	resourceStorage = "storage"
)

func isNear(used float64, limit uint64) bool { return limit > 0 && used >= warnAt*float64(limit) }

// warning says that a tenant uses much of a quota.
type warning struct {
	tenant   proto.TenantID
	name     string
	resource string
	used     float64
	limit    uint64
}

func (w warning) ratio() float64 { return w.used / float64(w.limit) }

// warnings returns all warnings, the highest ratio first.
func (s *driverState) warnings() (all []warning) {
	for t := range s.storage.near {
		known := s.storage.terms[t]
		all = append(all, warning{t, known.name, resourceStorage, float64(s.storage.ledger.totals[t]),
			known.quota.GetStorageBytes()})
	}
	for t, cs := range s.claims {
		if u := cs.use(t); isNear(u.UnitsPerSecond, u.Quota.GetUnitsPerSecond()) {
			all = append(all, warning{t, u.Tenant, resourceUnits, u.UnitsPerSecond, u.Quota.UnitsPerSecond})
		}
	}
	slices.SortFunc(all, func(a, b warning) int {
		return cmp.Or(cmp.Compare(b.ratio(), a.ratio()), cmp.Compare(a.tenant, b.tenant))
	})
	return all
}

// describe puts warnings into words.
func describe(all []warning) (texts []string) {
	for _, w := range all[:min(len(all), warningsShown)] {
		text := fmt.Sprintf("tenant %s uses %d %% of its ", w.name, int(100*w.ratio()))
		if w.resource == resourceUnits {
			text += fmt.Sprintf("quota of %d request units a second", w.limit)
		} else if text += "storage quota of " + input.FormatSize(w.limit); w.ratio() >= 1 {
			text += ", and can only read and delete"
		}
		texts = append(texts, text)
	}
	if more := len(all) - warningsShown; more > 0 {
		texts = append(texts, fmt.Sprintf("%d more quotas are used to at least %.0f %%", more, 100*warnAt))
	}
	return texts
}

// warningMetrics exports the warnings of a Driver while its node leads the system range.
type warningMetrics struct {
	driver       *Driver
	count, ratio *prometheus.Desc
}

func newWarningMetrics(d *Driver) warningMetrics {
	return warningMetrics{driver: d,
		count: prometheus.NewDesc("vipkv_quota_warnings",
			"Tenants that use at least 80 % of a quota. It is 0 on all nodes but that of the placement driver.",
			[]string{"resource"}, nil),
		ratio: prometheus.NewDesc("vipkv_quota_used_ratio",
			"Used part of a quota, by tenant id, for the 20 highest of at least 0.8. Only the placement driver has it.",
			[]string{"resource", "tenant"}, nil)}
}

// Describe implements prometheus.Collector.
func (m warningMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.count
	out <- m.ratio
}

// Collect implements prometheus.Collector.
func (m warningMetrics) Collect(out chan<- prometheus.Metric) {
	var all []warning
	m.driver.mu.Lock()
	if m.driver.state != nil {
		all = m.driver.state.warnings()
	}
	m.driver.mu.Unlock()
	counts := map[string]int{resourceUnits: 0, resourceStorage: 0}
	for _, w := range all {
		if counts[w.resource]++; counts[w.resource] <= warningsShown {
			out <- prometheus.MustNewConstMetric(m.ratio, prometheus.GaugeValue, w.ratio(),
				w.resource, strconv.FormatUint(uint64(w.tenant), 10))
		}
	}
	for resource, n := range counts {
		out <- prometheus.MustNewConstMetric(m.count, prometheus.GaugeValue, float64(n), resource)
	}
}

type limiterMetrics struct{ units, rateRefusals, storageRefusals prometheus.Counter }

func newLimiterMetrics(r prometheus.Registerer) limiterMetrics {
	units := prometheus.NewCounter(prometheus.CounterOpts{Name: "vipkv_request_units_total",
		Help: "Request units that this node has billed to tenants."})
	refusals := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "vipkv_quota_refusals_total",
		Help: "Calls that this node refused because of a tenant's quota."}, []string{"resource"})
	r.MustRegister(units, refusals)
	return limiterMetrics{units, refusals.WithLabelValues(resourceUnits), refusals.WithLabelValues(resourceStorage)}
}
