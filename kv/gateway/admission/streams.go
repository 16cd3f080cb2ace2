package admission

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// ConnectionCallsMax is the number of gRPC calls that a connection carries at a time. A client's library holds back
// further ones, so the node never sees them.
const ConnectionCallsMax = 1024

// CountCall records the start (1) or the end (-1) of a gRPC call on the connection.
func (c *Connection) CountCall(n int32) { c.calls.Add(n) }

// HoldStream counts a stream of HTTP/2 on which the node is writing, until release is called. Any answer can block there, even a
// refusal. ok is false if the connection's owner, or its address while it is anonymous, has too many such streams.
func (c *Connection) HoldStream() (release func(), ok bool) {
	by := c.control.anonymousOwner(c)
	if o := c.owner.Load(); o != nil {
		by = owner{c.control.tenants, o.party}
	}
	if !by.pool.take(by.party, writingStreams, 1) {
		c.control.refused.WithLabelValues(unsent.String()).Inc()
		return nil, false
	}
	return func() { by.pool.add(by.party, writingStreams, -1) }, true
}

// waitingGauges returns the metrics of the calls that wait, and of the connections that they may have filled.
func (c *Control) waitingGauges() []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "vipkv_gateway_waiting_calls",
			Help: "Calls that subscribe or wait for a change. A node takes 16,384, and 8,192 of one tenant.",
		}, func() float64 { return float64(c.held(watchCalls)) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "vipkv_gateway_full_connections",
			Help: "gRPC connections with 1,024 calls in progress. Their further calls wait inside the client.",
		}, func() float64 { return float64(c.fullConnections()) }),
	}
}

func (c *Control) fullConnections() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn := range c.mu.connections {
		if conn.calls.Load() >= ConnectionCallsMax {
			n++
		}
	}
	return n
}

// Decompress changes the charge of the newest message, which is compressed, to the n bytes that it expands to. The
// limits are those of Receive.
func (s *Share) Decompress(n int) error {
	if limit := s.requestBytesMax(); n > limit {
		return rpcerr.TooLarge("request", n, limit)
	}
	if more := int64(n) - s.requestCharge; more > 0 {
		if !s.pool.takeIn(s.stripe, s.party, received, more) {
			return s.control.throttled(received)
		}
		s.requestCharge += more
	}
	return s.weigh(int64(n))
}
