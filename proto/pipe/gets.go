package pipe

import (
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// get is a call of KV.Get, and also the context of that call.
//
// Most Gets are answered from memory, in less time than a timer and a switch of goroutines would take. So the Gets of
// one message run one after the other on one goroutine. A handler that is about to wait calls Done. Only then does the
// Get start its timer, and the remaining Gets move to another goroutine (I6).
type get struct {
	pipe     *served
	parent   context.Context // the context of the pipe
	request  *Request
	deadline time.Time

	mu        sync.Mutex
	rest      []*get // while the handler runs and has not called Done: the Gets that are next
	cancelled bool
	timed     context.Context // the context with the timer; nil before the first call of Done
	stop      context.CancelFunc
}

// runGets carries out Gets one after the other on a worker. Their answers leave together.
func (p *served) runGets(gets []*get) {
	p.server.workers.do(func() {
		for len(gets) > 0 {
			g := gets[0]
			gets[0] = nil // a later Get that waits must not keep this request in memory
			g.swapRest(gets[1:])
			p.call(g, g.request)
			gets = g.swapRest(nil)
		}
		wait.Signal(p.wake)
	})
}

func (g *get) swapRest(rest []*get) (old []*get) {
	g.mu.Lock()
	defer g.mu.Unlock()
	old, g.rest = g.rest, rest
	return old
}

// cancel ends the context.
func (g *get) cancel() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cancelled = true; g.timed != nil {
		g.stop()
	}
}

// timedLocked returns the context with the timer. The first call creates it, and moves the remaining Gets.
func (g *get) timedLocked() context.Context {
	if g.timed == nil {
		g.timed, g.stop = context.WithDeadline(g.parent, g.deadline)
		if g.cancelled {
			g.stop()
		}
		if len(g.rest) > 0 {
			g.pipe.runGets(g.rest)
			g.rest = nil
		}
		wait.Signal(g.pipe.wake) // for the answers to the earlier Gets
	}
	return g.timed
}

// Deadline implements context.Context.
func (g *get) Deadline() (time.Time, bool) { return g.deadline, true }

// Done implements context.Context.
func (g *get) Done() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.timedLocked().Done()
}

// Err implements context.Context.
func (g *get) Err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.timed == nil && !g.cancelled && g.parent.Err() == nil && time.Until(g.deadline) > 0 {
		return nil
	}
	return g.timedLocked().Err()
}

// Value implements context.Context.
func (g *get) Value(key any) any {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.timed != nil {
		return g.timed.Value(key) // package context finds it this way, to attach derived contexts
	}
	return g.parent.Value(key)
}
