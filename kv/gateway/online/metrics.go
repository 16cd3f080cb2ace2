package online

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	users                 atomic.Int64
	watches               prometheus.Gauge
	deliveries, overflows prometheus.Counter
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		watches: prometheus.NewGauge(prometheus.GaugeOpts{Name: "vipkv_inbox_watches",
			Help: "Watches of users' inboxes that this node serves."}),
		deliveries: prometheus.NewCounter(prometheus.CounterOpts{Name: "vipkv_inbox_deliveries_total",
			Help: "Changes queued for watches of inboxes. A message counts once for each watch that gets it."}),
		overflows: prometheus.NewCounter(prometheus.CounterOpts{Name: "vipkv_inbox_overflows_total",
			Help: "Times that a watch of an inbox had to catch up, because its reader was too slow or memory was short."}),
	}
	r.MustRegister(m.watches, m.deliveries, m.overflows, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_online_users", Help: "Users whose inboxes are watched on this node. Several watches of a user count once.",
	}, func() float64 { return float64(m.users.Load()) }))
	return m
}
