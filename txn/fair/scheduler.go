package fair

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/fair/policy"
	"github.com/vipkv/vipkv/txn/fair/shed"
)

// retryAfter is the pause that a refusal asks for.
const retryAfter = 100 * time.Millisecond

// Config configures a Scheduler.
type Config struct {
	// Clock is a monotonic clock.
	Clock func() time.Duration
	// Weight returns a tenant's weight, which must be positive. It must not block. Default: 1 for all tenants.
	Weight func(proto.TenantID) float64
	// Reserved returns a tenant's reserved request units per second. It must not block. Default: 0 for all tenants.
	Reserved func(proto.TenantID) float64
	// Processors is the number of CPUs that the node may use. Default 1.
	Processors int
	// Linger, if set, pauses for the few microseconds in which the answer to a quiet command is sent, before loud work goes on.
	Linger func()
	// RunQueueDelay, if set, returns the mean time for which goroutines have lately waited for a processor. Calls may overlap.
	// Without it, the scheduler hardly notices the harm to tenants that only read, and lets more calls run. See RunQueue.
	RunQueueDelay func() time.Duration
	// Wait performs all blocking. Default wait.Real.
	Wait wait.Scheduler
}

// Scheduler admits the calls that a node receives, and the commands of its store.
type Scheduler struct {
	cfg Config

	accounts         sync.Map // proto.TenantID -> *account
	off              atomic.Bool
	verdict          atomic.Pointer[verdict] // never nil
	delayed, refused atomic.Uint64
	calls            calls
	gate             gate
	holds            holds
	// Readings of the clock.
	nextTick, nextTablePause, indebtedUntil, lateUntil atomic.Int64

	mu struct {
		sync.Mutex
		store     policy.Store
		listed    []*account // those that take part in the next tick
		drained   bool       // policy.Gate.Drained after the last tick
		nextSweep time.Duration
	}
}

// account is the state of a tenant that has used the store lately.
type account struct {
	tenant    proto.TenantID
	nextTerms time.Duration // when its weight and reservation are looked up again; guarded by Scheduler.mu

	mu     sync.Mutex
	state  policy.Tenant
	listed bool // it is in Scheduler.mu.listed; a change needs both locks
	// Its commands that are part of a hold, and those that give way. One of the numbers is 0, because the commands share latches
	// and groups, so that a hold would wait for itself.
	holding, givingWay int
}

// New returns a Scheduler that delays nobody yet.
func New(cfg Config) *Scheduler {
	cfg.Wait = wait.OrReal(cfg.Wait)
	if cfg.Weight == nil {
		cfg.Weight = func(proto.TenantID) float64 { return 1 }
	}
	if cfg.Reserved == nil {
		cfg.Reserved = func(proto.TenantID) float64 { return 0 }
	}
	if cfg.RunQueueDelay == nil {
		cfg.RunQueueDelay = func() time.Duration { return 0 }
	}
	cfg.Processors = max(cfg.Processors, 1)
	s, cpus := &Scheduler{cfg: cfg}, policy.Processors(cfg.Processors)
	s.mu.store.Processors, s.gate.state.Processors, s.holds.state.Processors = cpus, cpus, cpus
	s.verdict.Store(&verdict{})
	s.calls.node = shed.NewNode(cfg.Weight, cfg.Reserved)
	s.calls.load.Store(s.calls.node.Load())
	s.calls.stripes.Init(stripeCount(cfg.Wait))
	return s
}

// Weight returns the weight of a tenant.
func (s *Scheduler) Weight(t proto.TenantID) float64 { return s.cfg.Weight(t) }

// Ticket stands for an admitted command. The zero Ticket does nothing.
type Ticket struct {
	scheduler *Scheduler
	account   *account
	command   policy.Command
	began     float64
	pass      *policy.Pass // nil unless it has passed the gate
	hold      uint64       // 0: none

	// Urgent is true if the command has the right of way. It must not share a goroutine with one that gives way.
	Urgent bool
	// GivesWay is true if the command should call Scheduler.GiveWay at each of its steps.
	GivesWay bool
}

// Admit waits until a command may begin. The caller then calls Done on the ticket. Admit fails with the context's error, or
// with a *rpcerr.ThrottledError as soon as it is clear that the command cannot begin in time.
func (s *Scheduler) Admit(ctx context.Context, tenant proto.TenantID, c policy.Command) (Ticket, error) {
	if s.off.Load() {
		return Ticket{}, nil
	}
	now := s.cfg.Clock()
	s.tickIfDue(now)
	a := s.lockAccount(tenant, now)
	class, weight := a.state.Arrive(seconds(now), &c), a.state.Usage.Weight
	t, v := Ticket{scheduler: s, account: a, command: c, began: seconds(now)}, s.verdict.Load()
	if class == policy.Loud && slices.Contains(v.Suspects, tenant) {
		a.mu.Unlock() // the command keeps the account listed
		v = s.relapse(tenant)
		a.mu.Lock()
	}
	if v.Mode == policy.Guarded {
		t.Urgent, t.GivesWay = class != policy.Loud, class == policy.Loud && a.holding == 0
		if class == policy.Quiet && a.givingWay == 0 {
			t.hold = s.joinHold(t.began)
		}
		t.countLocked(1)
	}
	a.mu.Unlock()
	if v.Mode == policy.Open || class != policy.Loud {
		return t, nil
	}
	t.pass = &policy.Pass{Command: c, Tenant: tenant, Weight: weight}
	if err := s.enterGate(ctx, t.began, t.pass); err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		t.countLocked(-1)
		a.state.Leave(s.now(), &c)
		return Ticket{}, err
	}
	if t.GivesWay {
		s.GiveWay(ctx)
	}
	t.began = s.now()
	return t, nil
}

func (s *Scheduler) now() float64 { return seconds(s.cfg.Clock()) }

func duration(seconds float64) time.Duration { return time.Duration(seconds * 1e9) }

func seconds(d time.Duration) float64 { return float64(d) * 1e-9 }

// claim reports whether the time in next has come. If so, it moves next to d after now.
func claim(next *atomic.Int64, now, d time.Duration) bool {
	due := next.Load()
	return int64(now) >= due && next.CompareAndSwap(due, int64(now+d))
}

// countLocked adds the command to those of its account, or takes it out if sign is -1.
func (t *Ticket) countLocked(sign int) {
	if t.hold != 0 {
		t.account.holding += sign
	} else if t.GivesWay {
		t.account.givingWay += sign
	}
}

// Done ends a command.
func (t *Ticket) Done(o policy.Outcome) {
	s, a := t.scheduler, t.account
	if s == nil {
		return
	}
	now := s.now()
	if t.hold != 0 {
		s.holds.leave(t.hold)
	}
	if t.pass != nil {
		s.gate.leave(now, t.pass, o)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	t.countLocked(-1)
	a.state.End(now, now-t.began, &t.command, o)
}

// lockAccount returns the tenant's account, locked and listed for the next tick.
func (s *Scheduler) lockAccount(tenant proto.TenantID, now time.Duration) *account {
	v, ok := s.accounts.Load(tenant)
	if !ok {
		v = &account{tenant: tenant}
	}
	a := v.(*account)
	if a.mu.Lock(); a.listed {
		return a
	}
	a.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	v, _ = s.accounts.LoadOrStore(tenant, a) // a sweep may have dropped it, and another command may have added one
	a = v.(*account)
	s.refreshTermsLocked(a, now)
	if a.mu.Lock(); !a.listed {
		a.listed, s.mu.listed = true, append(s.mu.listed, a)
	}
	return a
}

// Counts returns how many commands have waited, and how many were refused.
func (s *Scheduler) Counts() (delayed, refused uint64) { return s.delayed.Load(), s.refused.Load() }
