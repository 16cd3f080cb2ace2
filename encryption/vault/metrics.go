package vault

import (
	"errors"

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

// RegisterMetrics registers the service's counters.
func (s *Service) RegisterMetrics(r prometheus.Registerer) { r.MustRegister(s.unwraps) }
