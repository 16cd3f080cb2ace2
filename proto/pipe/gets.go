package pipe

import (
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// getCall is one call of KV.Get that has a timeout. It implements context.Context and is passed to the call's handler.
//
// Most Gets are answered from memory, in less time than it takes to start a timer and switch goroutines. So the Gets of
// one message run one after the other on one goroutine. A handler must call the context's Done method before it blocks.
// The first call of Done starts the deadline timer and moves the remaining Gets to another goroutine, so that they are
// not delayed (I6).
type getCall struct {
	pipe     *serverPipe
	parent   context.Context // the context of the pipe
	request  *Request
	deadline time.Time

	mu        sync.Mutex
	rest      []*getCall         // the later Gets of the message, while they wait for this one
	cancelled bool               // cancel was called
	timed     context.Context    // the context with the timer; nil before the first call of Done
	stop      context.CancelFunc // cancels timed
}

// runGets carries out Gets one after the other on a worker. Their answers are sent together.
func (p *serverPipe) runGets(gets []*getCall) {
	p.server.workers.do(func() {
		for len(gets) > 0 {
			g := gets[0]
			gets[0] = nil // lets the request be freed even if a later Get blocks
			g.swapRest(gets[1:])
			p.runCall(g, g.request)
			gets = g.swapRest(nil)
		}
		wait.Signal(p.wake)
	})
}

// swapRest sets g.rest and returns its previous value.
func (g *getCall) swapRest(rest []*getCall) (old []*getCall) {
	g.mu.Lock()
	defer g.mu.Unlock()
	old, g.rest = g.rest, rest
	return old
}

// cancel ends the context.
func (g *getCall) cancel() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cancelled = true; g.timed != nil {
		g.stop()
	}
}

// timedLocked returns the context with the timer. The first call creates it, and moves the remaining Gets to another
// goroutine.
func (g *getCall) timedLocked() context.Context {
	if g.timed == nil {
		g.timed, g.stop = context.WithDeadline(g.parent, g.deadline)
		if g.cancelled {
			g.stop()
		}
		if len(g.rest) > 0 {
			g.pipe.runGets(g.rest)
			g.rest = nil
		}
		wait.Signal(g.pipe.wake) // send the answers to the earlier Gets now
	}
	return g.timed
}

// Deadline implements context.Context.
func (g *getCall) Deadline() (time.Time, bool) { return g.deadline, true }

// Done implements context.Context.
func (g *getCall) Done() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.timedLocked().Done()
}

// Err implements context.Context.
func (g *getCall) Err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.timed == nil && !g.cancelled && g.parent.Err() == nil && time.Until(g.deadline) > 0 {
		return nil
	}
	return g.timedLocked().Err()
}

// Value implements context.Context.
func (g *getCall) Value(key any) any {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.timed != nil {
		// Package context uses Value to find the cancellable parent of a derived context. If it finds
		// g.timed, it needs no extra goroutine to propagate cancellation.
		return g.timed.Value(key)
	}
	return g.parent.Value(key)
}
