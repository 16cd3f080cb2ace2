package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
)

// bulkBytes is an amount of data that pings and headers do not add up to in a short time.
const bulkBytes = 8 << 10

// traffic follows what arrives on some connections, to tell a silent node from a busy one or a slow network.
type traffic struct {
	lastAnswer moment                   // of an attempt that the node has served or shed
	lastShed   moment                   // of one that it has shed
	remote     atomic.Pointer[net.Addr] // of the newest connection
	lastBulk   moment                   // when a connection last completed bulkBytes
}

// moment is a time that several goroutines may set. At first it lies far in the past.
type moment struct {
	mu sync.Mutex
	at time.Time
}

func (m *moment) setNow() {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.at = now
}

func (m *moment) age() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.at)
}

// meteredTransport reports the bytes that its connections receive. A dialer could not do that, because package dial sets its
// socket options only on a plain TCP connection.
type meteredTransport struct {
	credentials.TransportCredentials
	traffic *traffic
}

// ClientHandshake implements credentials.TransportCredentials.
func (t meteredTransport) ClientHandshake(ctx context.Context, name string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := t.TransportCredentials.ClientHandshake(ctx, name, &meteredConn{Conn: raw, traffic: t.traffic})
	if err == nil {
		t.traffic.remote.Store(new(raw.RemoteAddr()))
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (t meteredTransport) Clone() credentials.TransportCredentials {
	return meteredTransport{t.TransportCredentials.Clone(), t.traffic}
}

type meteredConn struct {
	net.Conn
	traffic *traffic
	bytes   atomic.Int64 // since the last report
}

// Read implements net.Conn.
func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.bytes.Add(int64(n)) >= bulkBytes {
		c.bytes.Store(0)
		c.traffic.lastBulk.setNow()
	}
	return n, err
}

// patientContext is the context of an attempt that may outlast its timeout. The node learns its deadline, and stops working then. But the
// context ends only when data has stopped arriving, because the answer may be on its way.
type patientContext struct {
	context.Context                 // the parent, for the values
	inner           context.Context // hidden from derived contexts, which would take its error, Canceled
	deadline        time.Time
}

// withPatience returns a context whose deadline is after limit. It ends at the first time from then on at which m is
// older than gap, and at the latest after limitMax.
func (m *moment) withPatience(parent context.Context, limit, gap, limitMax time.Duration) (*patientContext, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(parent)
	began := time.Now()
	timer := time.AfterFunc(limit, func() {
		for inner.Err() == nil {
			left := min(gap-m.age(), limitMax-time.Since(began))
			if left <= 0 {
				cancel(context.DeadlineExceeded)
				return
			}
			select {
			case <-inner.Done():
			case <-time.After(left):
			}
		}
	})
	return &patientContext{parent, inner, began.Add(limit)}, func() { timer.Stop(); cancel(nil) }
}

// Deadline implements context.Context.
func (c *patientContext) Deadline() (time.Time, bool) { return c.deadline, true }

// Done implements context.Context.
func (c *patientContext) Done() <-chan struct{} { return c.inner.Done() }

// Err implements context.Context.
func (c *patientContext) Err() error {
	err := c.inner.Err()
	if err != nil && errors.Is(context.Cause(c.inner), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

// AfterFunc saves each derived context a goroutine.
func (c *patientContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.inner, f) }
