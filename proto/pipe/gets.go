package pipe

import (
	"sync"

	"github.com/vipkv/vipkv/proto/wait"
)

// getCall is one call of KV.Get that has a timeout.
//
// Most Gets are answered from memory, in less time than it takes to switch goroutines. So the Gets of one message run one
// after the other on one goroutine. Before a handler blocks, it calls its context's Done method or wait.WillBlock. That
// moves the remaining Gets to another goroutine, so that they are not delayed (I6).
type getCall struct {
	ctx     wait.Lazy
	pipe    *serverPipe
	request *Request

	mu      sync.Mutex
	rest    []*getCall // the later Gets of the message, while they wait for this one
	blocked bool       // Blocks was called
}

// runGets carries out Gets one after the other on a worker. Their answers are sent together.
func (p *serverPipe) runGets(gets []*getCall) {
	p.server.workers.do(func() {
		for len(gets) > 0 {
			g := gets[0]
			gets[0] = nil // lets the request be freed even if a later Get blocks
			g.swapRest(gets[1:])
			p.runCall(&g.ctx, g.request)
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

// Blocks implements wait.Blocker.
func (g *getCall) Blocks() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.blocked {
		return
	}
	if g.blocked = true; len(g.rest) > 0 {
		g.pipe.runGets(g.rest)
		g.rest = nil
	}
	wait.Signal(g.pipe.wake) // send the answers to the earlier Gets now
}
