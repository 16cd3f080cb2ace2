package admission

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto/authz"
)

// method is what a Control knows of an RPC.
type method struct {
	rule      authz.Rule
	class     loadClass
	answers   answerSizes
	succeeded atomic.Pointer[prometheus.Observer] // the latency of the calls with the code OK; nil before the first
}

func newMethods() map[string]*method {
	all := map[string]*method{}
	for name, rule := range authz.Rules() {
		all[name] = &method{rule: rule, class: loadClassOfMethod(name)}
	}
	return all
}

// method returns the method with a full name. The rule of an unknown one admits nobody.
func (c *Control) method(name string) *method {
	if m := c.methods[name]; m != nil {
		return m
	}
	return new(method)
}

// latencyOf returns the histogram for the calls of a method that end with a code.
func (c *Control) latencyOf(m *method, name string, code codes.Code) prometheus.Observer {
	if code != codes.OK {
		return c.latency.WithLabelValues(name, code.String())
	}
	if known := m.succeeded.Load(); known != nil {
		return *known
	}
	first := c.latency.WithLabelValues(name, code.String())
	m.succeeded.Store(&first)
	return first
}
