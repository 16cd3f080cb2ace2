package admission

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
)

const (
	// usageShown is the maximum number of tenants in the metrics. It bounds the series that a node exports.
	usageShown = 20
	// usageMax is the maximum number of tenants that have counters. At this limit, the half with less traffic
	// makes room.
	usageMax = 1024
	// Tenants are ranked by weight: the bytes of their requests and answers, plus usageRequestBytes for each request.
	usageRequestBytes = 1 << 10
	minuteMs          = 60_000
)

// usage counts the requests and bytes of each tenant. Its metrics show the tenants with the highest weight in the
// current and the previous minute. It implements prometheus.Collector. When an evicted tenant returns, its counters
// start at 0 again, which Prometheus treats as a restart.
type usage struct {
	requests, received, sent *prometheus.Desc

	mu      sync.RWMutex
	tenants map[proto.TenantID]*lockedUsage
}

// lockedUsage may be used under usage.mu, or under its read lock together with mu.
type lockedUsage struct {
	mu sync.Mutex
	tenantUsage
}

// tenantUsage holds the counters of one tenant.
type tenantUsage struct {
	tenant                   proto.TenantID
	requests, received, sent uint64
	// minute is the time of the last call of roll, in minutes since 1970. weight is the tenant's traffic in that
	// minute (see usageRequestBytes), and prevWeight is its traffic in the minute before.
	minute             int64
	weight, prevWeight uint64
}

func newUsage() *usage {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("vipkv_tenant_"+name+"_total",
			help+" Only the 20 busiest tenants of the last minutes are shown.", []string{"tenant"}, nil)
	}
	return &usage{tenants: map[proto.TenantID]*lockedUsage{},
		requests: desc("requests", "Requests of a tenant to this node, by tenant id."),
		received: desc("received_bytes", "Bytes of a tenant's requests to this node."),
		sent:     desc("sent_bytes", "Bytes of this node's answers to a tenant."),
	}
}

// add counts one call. received and sent are the sizes of its request and its answer, in bytes.
func (u *usage) add(now time.Time, t proto.TenantID, received, sent int) {
	minute := now.UnixMilli() / minuteMs
	u.mu.RLock()
	if counters := u.tenants[t]; counters != nil {
		counters.mu.Lock()
		counters.add(minute, received, sent)
		counters.mu.Unlock()
		u.mu.RUnlock()
		return
	}
	u.mu.RUnlock()
	u.mu.Lock()
	defer u.mu.Unlock()
	counters := u.tenants[t]
	if counters == nil {
		if len(u.tenants) >= usageMax {
			u.evictLocked(minute)
		}
		counters = &lockedUsage{tenantUsage: tenantUsage{tenant: t}}
		u.tenants[t] = counters
	}
	counters.add(minute, received, sent)
}

func (o *tenantUsage) add(minute int64, received, sent int) {
	o.requests++
	o.received += uint64(received)
	o.sent += uint64(sent)
	o.roll(minute)
	o.weight += usageRequestBytes + uint64(received+sent)
}

// roll makes minute the current minute, and returns the sum of the weights of that minute and the previous one.
func (o *tenantUsage) roll(minute int64) uint64 {
	switch {
	case minute == o.minute+1:
		o.prevWeight, o.weight, o.minute = o.weight, 0, minute
	case minute > o.minute:
		o.prevWeight, o.weight, o.minute = 0, 0, minute
	}
	return o.prevWeight + o.weight
}

// evictLocked evicts the half of the tenants with the lowest weights.
func (u *usage) evictLocked(minute int64) {
	lightestFirst := slices.SortedFunc(maps.Values(u.tenants), func(a, b *lockedUsage) int {
		return cmp.Compare(a.roll(minute), b.roll(minute))
	})
	for _, counters := range lightestFirst[:len(lightestFirst)/2] {
		delete(u.tenants, counters.tenant)
	}
}

// busiest returns copies of the counters of the usageShown tenants with the highest weight.
func (u *usage) busiest(now time.Time) []tenantUsage {
	minute := now.UnixMilli() / minuteMs
	u.mu.Lock()
	defer u.mu.Unlock()
	all := make([]tenantUsage, 0, len(u.tenants))
	for _, counters := range u.tenants {
		counters.roll(minute)
		all = append(all, counters.tenantUsage)
	}
	slices.SortFunc(all, func(a, b tenantUsage) int {
		return cmp.Or(cmp.Compare(b.prevWeight+b.weight, a.prevWeight+a.weight),
			cmp.Compare(a.tenant, b.tenant))
	})
	return all[:min(len(all), usageShown)]
}

// Describe implements prometheus.Collector.
func (u *usage) Describe(out chan<- *prometheus.Desc) {
	out <- u.requests
	out <- u.received
	out <- u.sent
}

// Collect implements prometheus.Collector.
func (u *usage) Collect(out chan<- prometheus.Metric) {
	for _, counters := range u.busiest(time.Now()) {
		id := strconv.FormatUint(uint64(counters.tenant), 10)
		for desc, n := range map[*prometheus.Desc]uint64{
			u.requests: counters.requests, u.received: counters.received, u.sent: counters.sent,
		} {
			out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n), id)
		}
	}
}
