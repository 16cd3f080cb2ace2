package fair

import (
	"math"
	"sync"

	"github.com/vipkv/vipkv/proto/striped"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/fair/shed"
)

// A read from memory takes so little time that calls.mu would limit a node with many CPUs. While the node is calm, such a read
// runs in a stripe, of which there is about one for each processor. The shed.Node learns of it later: with a batch of others, at the
// next tick, or as soon as another read needs the stripe. So the limit on running calls misses at most one call for each stripe.

const endedMax = 64

// stripe has the reads that the shed.Node does not know yet. Its mutex is taken after calls.mu.
type stripe struct {
	mu      sync.Mutex
	running *Call       // nil: none
	started float64     // when running has started
	ended   []endedRead // at most endedMax
	_       [64]byte    // keeps neighbours in separate cache lines
}

type endedRead struct {
	call   shed.Call
	window *Window
	took   float64
	served bool
}

func stripeCount(w wait.Scheduler) int {
	if _, isReal := w.(wait.Real); isReal {
		return striped.PerProcessor()
	}
	return 1 // a simulation must not depend on the processor that runs it
}

// stripeFor returns the stripe in which a call may try to run, or nil.
func (s *Scheduler) stripeFor(c *Call) (_ *stripe, now float64) {
	until := math.Float64frombits(s.calls.calmUntil.Load())
	if until == 0 || !c.call.MayPass() || c.window != nil && c.window.Size() > 0 {
		return nil, 0
	}
	if now = seconds(s.cfg.Clock()); now >= until {
		return nil, 0
	}
	return s.calls.stripes.Nearby(), now
}

// start runs a call in the stripe, unless that is taken or full.
func (st *stripe) start(now float64, c *Call) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.running != nil || len(st.ended) == endedMax {
		return false
	}
	st.running, st.started, c.stripe = c, now, st
	return true
}

// finish ends a call that has started in the stripe. It returns false if the shed.Node has adopted the call meanwhile.
func (st *stripe) finish(now float64, c *Call, served bool) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if c.stripe = nil; st.running != c {
		return false
	}
	st.running, st.ended = nil, append(st.ended, endedRead{c.call, c.window, now - st.started, served})
	c.call.Age = 0
	return true
}

// collectLocked passes a stripe's reads to the shed.Node.
func (cs *calls) collectLocked(now float64, st *stripe) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for i := range st.ended {
		r := &st.ended[i]
		cs.node.Adopt(now-r.took, &r.call)
		cs.node.End(now, &r.call, r.served)
		r.window.publishLocked()
	}
	if st.running != nil {
		cs.node.Adopt(min(now, st.started), &st.running.call)
	}
	clear(st.ended)
	st.running, st.ended = nil, st.ended[:0]
}

// publishCalmLocked opens or closes the stripes.
func (cs *calls) publishCalmLocked(now float64) {
	if until := math.Float64bits(cs.node.CalmUntil(now)); until != cs.calmUntil.Load() {
		cs.calmUntil.Store(until)
	}
}
