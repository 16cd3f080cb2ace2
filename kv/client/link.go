package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/dial"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	retiredMax    = 8           // for each seed; beyond it, the oldest link is closed with its calls
	drainInterval = time.Second // how often a retired link is checked for calls in progress
)

// link has the real connections to one endpoint. When a spare takes its place, it is retired, and is closed when its calls
// and watches have ended.
type link struct {
	*dial.Conn
	pool *pool
	addr string
	gate *gate

	spare   atomic.Pointer[spare]
	uploads atomic.Int64 // bytes of the large requests in progress
	calls   atomic.Int64 // calls and streams in progress
	// Behind a balancer, the connections for waiting calls may lead to another node than the main one.
	main, lanes traffic
	pace        pace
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
	if op.waits && l.HasLanes() {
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

// retireFor puts next in the place of l. It returns false if the pool has closed l.
func (l *link) retireFor(next *link) bool {
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.mu.endpoints[l.addr]
	if e == nil || e.conn != l {
		return false
	}
	next.gate.inherit(l.gate)
	e.conn, p.mu.retired = next, append(p.mu.retired, l)
	l.drain = time.AfterFunc(drainInterval, l.closeIfDrained)
	return true
}

// closeIfDrained closes a retired link if it has no calls, or if too many newer ones are retired too.
func (l *link) closeIfDrained() {
	p := l.pool
	p.mu.Lock()
	i := slices.Index(p.mu.retired, l) // negative: the pool is closed
	closes := i >= 0 && (l.calls.Load() == 0 || len(p.mu.retired)-i > retiredMax*len(p.seeds))
	if closes {
		p.mu.retired = slices.Delete(p.mu.retired, i, i+1)
		p.background.Go(func() { _ = l.Close() }) // fails only if it is closed already
	} else if i >= 0 {
		l.drain.Reset(drainInterval)
	}
	p.mu.Unlock()
}
