package fair

import (
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// gate is the part of a Scheduler at which loud commands wait. Commands do not touch it while it is open, and quiet ones never do.
type gate struct {
	mu    sync.Mutex
	state policy.Gate
	// While Scheduler.serveGate runs, wake is not nil, and makes it look at the queues before wakeAt.
	wake   chan struct{}
	wakeAt float64
}

// enterGate waits until a loud command has room. Unless it fails, the caller then calls gate.leave.
func (s *Scheduler) enterGate(ctx context.Context, now float64, p *policy.Pass) error {
	deadline, _ := ctx.Deadline()
	g, left := &s.gate, s.left(deadline)
	g.mu.Lock()
	g.state.Arrive(now, p, left)
	waits := p.State == policy.Waiting
	if waits {
		if g.wake == nil {
			g.wake = make(chan struct{}, 1)
			s.cfg.Wait.Go(s.serveGate)
		}
		p.Wake = make(chan struct{})
		g.advanceLocked(now)
	}
	g.mu.Unlock()
	if waits {
		s.delayed.Add(1)
		if err := s.cfg.Wait.Await(ctx, p.Wake); err != nil {
			g.leave(s.now(), p, policy.Outcome{Failed: true})
			return err
		}
	}
	if p.State == policy.Refused {
		s.refused.Add(1)
		return rpcerr.Throttled("the tenant uses more than its share of a busy node", retryAfter)
	}
	return nil
}

func (g *gate) leave(now float64, p *policy.Pass, o policy.Outcome) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state.End(now, p, o)
	g.advanceLocked(now)
}

// apply passes a verdict on, and returns policy.Gate.Drained.
func (g *gate) apply(now float64, v *policy.Verdict) (drained bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state.Apply(now, v)
	g.advanceLocked(now)
	return g.state.Drained()
}

// advanceLocked wakes the commands that the policy starts or refuses now.
func (g *gate) advanceLocked(now float64) {
	next := g.state.Advance(now, func(p *policy.Pass) { close(p.Wake) })
	if g.wake != nil && (next < g.wakeAt || !g.state.Waits()) {
		wait.Signal(g.wake)
	}
	g.wakeAt = next
}

// serveGate ends rests and waits on time. It returns when no command waits.
func (s *Scheduler) serveGate() {
	for g := &s.gate; ; {
		s.tickIfDue(s.cfg.Clock())
		g.mu.Lock()
		now := s.now()
		g.wakeAt = 0 // no signal is needed for what this call finds
		if g.advanceLocked(now); !g.state.Waits() {
			g.wake = nil
			g.mu.Unlock()
			return
		}
		pause, wake := min(g.wakeAt-now, policy.Tick), g.wake
		g.mu.Unlock()
		timer, stop := s.cfg.Wait.WithTimeout(context.Background(), duration(pause)+time.Microsecond)
		_ = s.cfg.Wait.Await(timer, wake) // either is a reason to look again
		stop()
	}
}
