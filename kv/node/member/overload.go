package member

import (
	"strconv"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/fair/shed"
)

const (
	// A node reports overload only if it sheds at least shedRateMin calls a second, and shedShareMin of its calls.
	shedRateMin, shedShareMin = 1, 0.01
	// overloadLingerMs is how long an overload lasts after the last shed call.
	overloadLingerMs = 5000
)

// overloadReporter is the part of the heartbeats that says whether the node sheds load.
type overloadReporter struct {
	last atomic.Pointer[vipkvpb.Overload] // of the newest heartbeat; immutable, and nil without overload

	// Owned by reporter.run.
	shed            uint64 // the calls that were shed up to the newest heartbeat
	sinceMs, seenMs int64  // when the overload began, and when it was last observed
}

// observe returns the overload for a heartbeat, or nil. full is true if the node has no room for further calls. A node
// that has room is not overloaded, whatever clients report as unsent.
func (o *overloadReporter) observe(nowMs int64, full bool, load *shed.Load, counts shed.Counts) *vipkvpb.Overload {
	total := counts.Refused + counts.Unsent
	// The rates take many seconds to fade, so only the counts show that the shedding has ended.
	sheds := full && total > o.shed && load.Shed >= max(shedRateMin, shedShareMin*(load.Served+load.Shed))
	o.shed = total
	lingers := o.last.Load() != nil && nowMs-o.seenMs < overloadLingerMs
	switch {
	case sheds && lingers:
		o.seenMs = nowMs
	case sheds:
		o.sinceMs, o.seenMs = nowMs, nowMs
	case !lingers:
		o.last.Store(nil)
		return nil
	}
	report := &vipkvpb.Overload{ServedPerSecond: load.Served, ShedPerSecond: load.Shed, CallsLimit: uint32(load.Limit),
		AgeMs: o.seenMs - o.sinceMs}
	for _, t := range load.Tenants {
		report.Tenants = append(report.Tenants,
			&vipkvpb.TenantOverload{TenantId: uint32(t.Tenant), ServedPerSecond: t.Served, ShedPerSecond: t.Shed})
	}
	o.last.Store(report)
	return report
}

// registerOverload adds the metrics of load shedding.
func (m *Member) registerOverload(r prometheus.Registerer) {
	counter := func(name, help string, read func(shed.Counts) uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return float64(read(m.scheduler.CallCounts())) })
	}
	r.MustRegister(
		counter("vipkv_overload_queued_calls_total", "Calls of tenants that waited because the node was at its limit of running calls.",
			func(c shed.Counts) uint64 { return c.Queued }),
		counter("vipkv_overload_refused_calls_total", "Calls of tenants that the node refused because it could not serve them in time.",
			func(c shed.Counts) uint64 { return c.Refused }),
		counter("vipkv_overload_unsent_calls_total", "Calls that SDKs report as given up before they were sent. The node cannot check this figure.",
			func(c shed.Counts) uint64 { return c.Unsent }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "vipkv_overload_calls_limit",
			Help: "Calls of tenants that the node runs at a time. The limit follows their latency.",
		}, func() float64 { return float64(m.scheduler.Load().Limit) }),
		newOverloadMetrics(&m.reporter.overload))
}

// overloadMetrics is a prometheus.Collector with the overload of the newest heartbeat.
type overloadMetrics struct {
	reporter        *overloadReporter
	ratio, byTenant *prometheus.Desc
}

func newOverloadMetrics(o *overloadReporter) *overloadMetrics {
	return &overloadMetrics{o,
		prometheus.NewDesc("vipkv_overload_shed_ratio",
			"Share of tenants' calls that were refused or unsent in the last few seconds; 0 unless the node is overloaded.", nil, nil),
		prometheus.NewDesc("vipkv_overload_tenant_shed_calls_per_second",
			"Shed calls of the 10 tenants with the most, by tenant id, while the node is overloaded.", []string{"tenant"}, nil)}
}

// Describe implements prometheus.Collector.
func (m *overloadMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.ratio
	out <- m.byTenant
}

// Collect implements prometheus.Collector.
func (m *overloadMetrics) Collect(out chan<- prometheus.Metric) {
	o := m.reporter.last.Load()
	out <- prometheus.MustNewConstMetric(m.ratio, prometheus.GaugeValue, problem.ShedShare(o))
	for _, t := range o.GetTenants() {
		out <- prometheus.MustNewConstMetric(m.byTenant, prometheus.GaugeValue, t.ShedPerSecond, strconv.FormatUint(uint64(t.TenantId), 10))
	}
}
