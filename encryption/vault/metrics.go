package vault

import (
	"errors"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/encryption"
)

func newUnwraps(service string) *prometheus.CounterVec {
	unwraps := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "vipkv_key_service_unwraps_total",
		Help:        "Calls to an external key service to unwrap a tenant's key.",
		ConstLabels: prometheus.Labels{"service": service}}, []string{"outcome"})
	for _, err := range []error{nil, encryption.ErrDenied, encryption.ErrBadBlob, encryption.ErrUnreachable} {
		unwraps.WithLabelValues(outcomeOf(err)) // so that the first failure shows as an increase
	}
	return unwraps
}

func outcomeOf(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, encryption.ErrDenied):
		return "denied"
	case errors.Is(err, encryption.ErrBadBlob):
		return "damaged"
	}
	return "unreachable"
}

// RegisterMetrics registers the service's metrics.
func (s *Service) RegisterMetrics(r prometheus.Registerer) {
	gauge := func(name, help string, value func(*health) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(
			prometheus.GaugeOpts{Name: name, Help: help, ConstLabels: prometheus.Labels{"service": s.cfg.Name}},
			func() float64 { return value(s.health.Load()) })
	}
	untilEnd := func(h *health, from time.Time) float64 {
		if h.token.end.IsZero() {
			return math.Inf(1)
		}
		return max(h.token.end.Sub(from).Seconds(), 0)
	}
	r.MustRegister(s.unwraps,
		gauge("vipkv_key_service_up", "0 if the node cannot reach an external key service or has no valid token, else 1.",
			func(h *health) float64 {
				if h.fault != nil {
					return 0
				}
				return 1
			}),
		gauge("vipkv_key_service_token_left_seconds",
			"Time until the token of a key service expires in spite of renewals; +Inf if no such time is known.",
			func(h *health) float64 { return untilEnd(h, time.Now()) }),
		gauge("vipkv_key_service_token_lifetime_seconds",
			"Maximum lifetime of the token of a key service; +Inf if none is known.",
			func(h *health) float64 { return untilEnd(h, h.token.created) }))
}
