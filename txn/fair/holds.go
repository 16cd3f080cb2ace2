package fair

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// Go has no priorities, so a quiet command would wait behind loud work each time that it wakes. Instead, loud work looks at
// each of its steps whether it should stop.

// quantum is how long loud work keeps a processor before it lets other goroutines run.
const quantum = 100 * time.Microsecond

// holds is the part of a Scheduler that stops loud work.
type holds struct {
	current   atomic.Pointer[hold] // nil between two holds
	nextYield atomic.Int64         // a reading of the clock

	mu    sync.Mutex
	state policy.Holds
}

type hold struct {
	idle  chan struct{} // capacity 1; its last command has ended
	ended chan struct{}
}

// joinHold stops loud work for a quiet command. Unless it returns 0, the caller passes the result to holds.leave.
func (s *Scheduler) joinHold(now float64) uint64 {
	hs := &s.holds
	hs.mu.Lock()
	defer hs.mu.Unlock()
	number, begins := hs.state.Join(now)
	if begins {
		h, limit := &hold{make(chan struct{}, 1), make(chan struct{})}, duration(hs.state.Limit())
		hs.current.Store(h)
		s.cfg.Wait.Go(func() { s.serveHold(h, limit) })
	}
	return number
}

func (hs *holds) leave(number uint64) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.state.Leave(number) {
		wait.Signal(hs.current.Load().idle)
	}
}

// serveHold ends a hold when its commands have ended, or its time is up.
func (s *Scheduler) serveHold(h *hold, limit time.Duration) {
	timer, stop := s.cfg.Wait.WithTimeout(context.Background(), limit)
	defer stop()
	defer close(h.ended)
	for hs, over := &s.holds, false; !over; {
		if s.cfg.Wait.Await(timer, h.idle) == nil && s.cfg.Linger != nil {
			s.cfg.Linger()
		}
		hs.mu.Lock()
		if over = hs.state.Idle() || timer.Err() != nil; over {
			hs.state.End(s.now())
			hs.current.Store(nil)
		}
		hs.mu.Unlock()
	}
}

// GiveWay is a step of loud work. It waits for the end of the current hold, which is 20 ms away at most, and returns how long
// that took. The caller must hold nothing that another tenant needs, except a goroutine that wait.WillBlock(ctx) replaces.
func (s *Scheduler) GiveWay(ctx context.Context) (waited time.Duration) {
	hs, began, gap := &s.holds, s.cfg.Clock(), quantum/time.Duration(s.cfg.Processors)
	if claim(&hs.nextYield, began, gap) {
		runtime.Gosched()
		hs.nextYield.Store(int64(s.cfg.Clock() + gap))
	}
	h := hs.current.Load()
	if h == nil {
		return 0
	}
	wait.WillBlock(ctx)
	_ = s.cfg.Wait.Await(context.Background(), h.ended) // this context never ends
	return s.cfg.Clock() - began
}

// Step calls GiveWay if the tenant has to give way.
func (s *Scheduler) Step(ctx context.Context, t proto.TenantID) {
	if s.verdict.Load().givesWay[t] {
		s.GiveWay(ctx)
	}
}
