package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/vipkv/vipkv/proto/dial"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	linkLifeMin   = 500 * time.Millisecond // a younger link is not retired, which limits the handshakes during an outage
	retiredMax    = 8                      // for each seed; beyond it, the oldest link is closed with its calls
	drainInterval = time.Second            // how often a retired link is checked for calls in progress
)

// link has the real connections to one endpoint. A seed may be a load balancer, which keeps a connection at its node even
// if that node is frozen or cut off. So a link that fails is retired: a new one takes its place, and it is closed when its
// calls and watches have ended.
type link struct {
	*dial.Conn
	pool     *pool
	addr     string
	openedAt time.Time
	gate     *gate

	calls atomic.Int64 // calls and streams in progress
	// Behind a balancer, the connections for waiting calls may lead to another node than the main one.
	main, lanes traffic
	drain       *time.Timer // set while the link is retired; guarded by pool.mu
}

// Invoke implements grpc.ClientConnInterface.
func (l *link) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	l.calls.Add(1)
	defer l.calls.Add(-1)
	return l.Conn.Invoke(ctx, method, request, response, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (l *link) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	l.calls.Add(1)
	leave := sync.OnceFunc(func() { l.calls.Add(-1) })
	stream, err := l.Conn.NewStream(ctx, desc, method, append(slices.Clip(opts), grpc.OnFinish(func(error) { leave() }))...)
	if err != nil {
		leave()
	}
	return stream, err
}

// trafficOf returns the traffic of the connections that carry op.
func (l *link) trafficOf(op call) *traffic {
	if op.waits {
		return &l.lanes
	}
	return &l.main
}

// rangeNotReached is the reason with which a node gives up an append of a batch.
const rangeNotReached = "the range of the stream was not reached in time"

// isUnreachable reports whether err may mean that the node is down, or cut off from the others.
func isUnreachable(err error) bool {
	if notLeader, ok := errors.AsType[*rpcerr.NotLeaderError](err); ok {
		return notLeader.LeaderEndpoint == ""
	}
	if throttled, ok := errors.AsType[*rpcerr.ThrottledError](err); ok {
		return throttled.GetReason() == rangeNotReached
	}
	return isAmbiguous(err) || classify(err).noAnswer
}

// retire replaces conn if it is the current link of a seed. Without an established connection there is nothing to replace,
// because gRPC keeps trying new ones.
func retire(conn connection) {
	l, ok := conn.(*link)
	if !ok || time.Since(l.openedAt) < linkLifeMin {
		return
	}
	if state := l.GetState(); state != connectivity.Ready && state != connectivity.Idle {
		return
	}
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.mu.endpoints[l.addr]
	if e == nil || e.learned || e.conn != conn {
		return
	}
	next, err := p.dial(l.addr)
	if err != nil { // only invalid options fail, and l was made from the same ones
		return
	}
	next.gate.inherit(l.gate)
	e.conn, p.mu.retired = next, append(p.mu.retired, l)
	l.drain = time.AfterFunc(drainInterval, l.closeIfDrained)
}

// closeIfDrained closes a retired link if it has no calls, or if too many newer ones are retired too.
func (l *link) closeIfDrained() {
	p := l.pool
	p.mu.Lock()
	i := slices.Index(p.mu.retired, l) // negative: the pool is closed
	closes := i >= 0 && (l.calls.Load() == 0 || len(p.mu.retired)-i > retiredMax*len(p.seeds))
	if closes {
		p.mu.retired = slices.Delete(p.mu.retired, i, i+1)
		p.closing.Go(func() { _ = l.Close() }) // fails only if it is closed already
	} else if i >= 0 {
		l.drain.Reset(drainInterval)
	}
	p.mu.Unlock()
}
