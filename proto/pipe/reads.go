package pipe

import (
	"sync"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// readCall is a call for which isShortRead holds, and that has a timeout.
//
// Most reads are answered from memory, in less time than it takes to switch goroutines. So the reads of one message run one
// after the other on one goroutine. Before a handler blocks, it calls its context's Done method or wait.WillBlock. That
// moves the remaining reads to another goroutine, so that they are not delayed (I6).
type readCall struct {
	ctx     wait.Lazy
	pipe    *serverPipe
	request *Request

	mu      sync.Mutex
	rest    []*readCall // the later reads of the message, while they wait for this one
	blocked bool        // Blocks was called
}

// runReads carries out reads one after the other on a worker. Their answers are sent together.
func (p *serverPipe) runReads(reads []*readCall) {
	p.server.workers.Nearby().do(func() {
		for len(reads) > 0 {
			g := reads[0]
			reads[0] = nil // lets the request be freed even if a later one blocks
			g.swapRest(reads[1:])
			p.runCall(&g.ctx, g.request)
			reads = g.swapRest(nil)
		}
		wait.Signal(p.wake)
	})
}

// swapRest sets g.rest and returns its previous value.
func (g *readCall) swapRest(rest []*readCall) (old []*readCall) {
	g.mu.Lock()
	defer g.mu.Unlock()
	old, g.rest = g.rest, rest
	return old
}

// Blocks implements wait.Blocker.
func (g *readCall) Blocks() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.blocked {
		return
	}
	if g.blocked = true; len(g.rest) > 0 {
		g.pipe.runReads(g.rest)
		g.rest = nil
	}
	wait.Signal(g.pipe.wake) // send the answers to the earlier reads now
}

// isShortRead reports whether a leader answers most calls of a method from its caches.
func isShortRead(method string) bool {
	switch method {
	case vipkvpb.KV_Get_FullMethodName, vipkvpb.Streams_Read_FullMethodName, vipkvpb.Streams_Head_FullMethodName,
		vipkvpb.Conversations_History_FullMethodName, vipkvpb.Conversations_Inbox_FullMethodName:
		return true
	}
	return false
}
