package admission

import (
	"cmp"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto/authz"
)

// method is what a Control knows of an RPC.
type method struct {
	rule      authz.Rule
	succeeded atomic.Pointer[prometheus.Observer] // the latency of the calls with the code OK; nil before the first
}

// unknownMethod stands for all names without a rule. Its rule admits nobody.
var unknownMethod = new(method)

func newMethods() map[string]*method {
	all := map[string]*method{}
	for name, rule := range authz.Rules() {
		all[name] = &method{rule: rule}
	}
	return all
}

func (c *Control) method(name string) *method { return cmp.Or(c.methods[name], unknownMethod) }

// latencyOf returns the histogram for the calls of a method that end with a code.
func (c *Control) latencyOf(m *method, name string, code codes.Code) prometheus.Observer {
	if code != codes.OK || m == unknownMethod {
		return c.latency.WithLabelValues(name, code.String())
	}
	if known := m.succeeded.Load(); known != nil {
		return *known
	}
	first := c.latency.WithLabelValues(name, code.String())
	m.succeeded.Store(&first)
	return first
}
