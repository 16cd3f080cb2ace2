package fair

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/fair/policy"
	"github.com/vipkv/vipkv/txn/fair/shed"
)

const (
	// retryAfter is the pause that a refusal asks for.
	retryAfter = 100 * time.Millisecond
	// A command waits for at most patienceShare of the time until its deadline. The rest is for the command itself.
	patienceShare = 0.75
	// The next command is observed observeGap after the last one has ended, or observeLife after it has begun.
	observeGap, observeLife = 200 * time.Microsecond, 200 * time.Millisecond
)

// Config configures a Scheduler.
type Config struct {
	// Clock is a monotonic clock.
	Clock func() time.Duration
	// Weight returns a tenant's weight, which must be positive. It must not block. Default: 1 for all tenants.
	Weight func(proto.TenantID) float64
	// RunQueueDelay, if set, returns the mean time for which goroutines have waited for a processor since its last call.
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
	nextTick         atomic.Int64               // a reading of the clock
	nextObserved     [policy.Kinds]atomic.Int64 // from when a command of that kind may be observed
	verdict          atomic.Pointer[verdict]    // never nil
	delayed, refused atomic.Uint64
	runQueue         runQueue
	calls            calls

	mu struct {
		sync.Mutex
		store     policy.Store
		listed    []*account     // those that take part in the next tick
		usages    []policy.Usage // reused by each tick
		nextSweep time.Duration
	}
}

// account is the state of a tenant that has used the store lately.
type account struct {
	tenant proto.TenantID
	limit  policy.Limit // what state has; guarded by Scheduler.mu

	mu      sync.Mutex
	state   policy.Tenant
	listed  bool // it is in Scheduler.mu.listed
	used    bool // a command has arrived since it was last sampled
	dropped bool // it is no longer in Scheduler.accounts
	lastUse time.Duration
	decided []*policy.Waiter // reused by advanceLocked
	// While Scheduler.serve runs, wake is not nil, and makes it look at the queue before wakeAt.
	wake   chan struct{}
	wakeAt float64
}

// New returns a Scheduler that delays nobody yet.
func New(cfg Config) *Scheduler {
	cfg.Wait = wait.OrReal(cfg.Wait)
	if cfg.Weight == nil {
		cfg.Weight = func(proto.TenantID) float64 { return 1 }
	}
	s := &Scheduler{cfg: cfg}
	s.verdict.Store(&verdict{})
	s.runQueue.measure, s.calls.node = cfg.RunQueueDelay, shed.NewNode(cfg.Weight)
	s.calls.load.Store(s.calls.node.Load())
	s.calls.stripes.init(cfg.Wait)
	return s
}

// Weight returns the weight of a tenant.
func (s *Scheduler) Weight(t proto.TenantID) float64 { return s.cfg.Weight(t) }

// Ticket stands for an admitted command. The zero Ticket does nothing.
type Ticket struct {
	scheduler *Scheduler
	account   *account
	ticket    policy.Ticket
	observed  bool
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
	patience := math.Inf(1)
	if a.state.Limited() {
		if left, ok := wait.Left(ctx, s.cfg.Wait); ok {
			patience = patienceShare * left.Seconds()
		}
	}
	k, w, state := a.state.Arrive(seconds(now), c, patience)
	if state == policy.Waiting {
		return s.await(ctx, a, w, now)
	}
	light, surges := a.state.Light(seconds(now)), a.state.Surges()
	a.mu.Unlock()
	if surges && slices.Contains(s.verdict.Load().Sliced, tenant) {
		s.tick()
	}
	if state == policy.Refused {
		return Ticket{}, s.refusal()
	}
	return Ticket{s, a, k, light && c.Kind != policy.Other && claim(&s.nextObserved[c.Kind], now, observeLife)}, nil
}

func seconds(d time.Duration) float64 { return float64(d) * 1e-9 }

// claim reports whether the time in next has come. If so, it moves next to d after now.
func claim(next *atomic.Int64, now, d time.Duration) bool {
	due := next.Load()
	return int64(now) >= due && next.CompareAndSwap(due, int64(now+d))
}

func (s *Scheduler) refusal() error {
	s.refused.Add(1)
	return rpcerr.Throttled("the tenant uses more than its share of a busy node", retryAfter)
}

// await waits until w is started or refused. It is called with a.mu held, and releases it.
func (s *Scheduler) await(ctx context.Context, a *account, w *policy.Waiter, now time.Duration) (Ticket, error) {
	decided := make(chan struct{})
	w.Owner = decided
	serves := a.wake == nil
	if serves {
		a.wake = make(chan struct{}, 1)
	}
	a.advanceLocked(now)
	a.mu.Unlock()
	if serves {
		s.cfg.Wait.Go(func() { s.serve(a) })
	}
	s.delayed.Add(1)
	if err := s.cfg.Wait.Await(ctx, decided); err != nil {
		now := s.cfg.Clock()
		a.mu.Lock()
		defer a.mu.Unlock()
		switch w.State {
		case policy.Waiting:
			a.state.Leave(seconds(now), w)
		case policy.Started:
			a.state.End(seconds(now), &w.Ticket, policy.Outcome{Failed: true})
		}
		a.advanceLocked(now)
		return Ticket{}, err
	}
	if w.State == policy.Refused {
		return Ticket{}, s.refusal()
	}
	return Ticket{scheduler: s, account: a, ticket: w.Ticket}, nil
}

// advanceLocked wakes the waiters that the policy starts or refuses now.
func (a *account) advanceLocked(now time.Duration) {
	if a.wake == nil {
		return
	}
	decided, next := a.state.Advance(seconds(now), a.decided)
	for _, w := range decided {
		close(w.Owner.(chan struct{}))
	}
	clear(decided)
	if next < a.wakeAt || !a.state.Waits() {
		wait.Signal(a.wake)
	}
	a.decided, a.wakeAt = decided[:0], next
}

// serve ends the rests and the waits of a tenant on time. It returns when none of the tenant's commands waits.
func (s *Scheduler) serve(a *account) {
	for {
		now := s.cfg.Clock()
		s.tickIfDue(now)
		a.mu.Lock()
		a.wakeAt = 0 // no signal is needed for what this call finds
		if a.advanceLocked(now); !a.state.Waits() {
			a.wake = nil
			a.mu.Unlock()
			return
		}
		pause, wake := min(a.wakeAt-seconds(now), policy.Tick), a.wake
		a.mu.Unlock()
		timer, stop := s.cfg.Wait.WithTimeout(context.Background(), time.Duration(pause*1e9)+time.Microsecond)
		_ = s.cfg.Wait.Await(timer, wake) // either is a reason to look again
		stop()
	}
}

// Done ends a command.
func (t *Ticket) Done(o policy.Outcome) {
	s, a := t.scheduler, t.account
	if s == nil {
		return
	}
	now := s.cfg.Clock()
	if t.observed {
		s.nextObserved[t.ticket.Kind].Store(int64(now + observeGap))
		if !o.Failed && !o.Untypical {
			s.observe(now, a, &t.ticket)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.state.End(seconds(now), &t.ticket, o)
	a.advanceLocked(now)
}

// observe has a command's latency judged, unless its tenant has become busy meanwhile.
func (s *Scheduler) observe(now time.Duration, a *account, k *policy.Ticket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.mu.Lock()
	harmBegins := a.state.Light(seconds(now)) && s.mu.store.Observe(seconds(now), &a.state, k)
	a.mu.Unlock()
	if harmBegins {
		s.tickLocked()
	}
}

// lockAccount returns the tenant's account, locked and listed for the next tick.
func (s *Scheduler) lockAccount(tenant proto.TenantID, now time.Duration) *account {
	for {
		v, ok := s.accounts.Load(tenant)
		if !ok {
			v, _ = s.accounts.LoadOrStore(tenant, &account{tenant: tenant, lastUse: now})
		}
		a := v.(*account)
		a.mu.Lock()
		if a.listed {
			a.lastUse, a.used = now, true
			return a
		}
		a.mu.Unlock()
		s.mu.Lock()
		a.mu.Lock()
		if !a.listed && !a.dropped {
			a.listed, a.used, s.mu.listed = true, true, append(s.mu.listed, a)
		}
		a.mu.Unlock()
		s.mu.Unlock()
	}
}

// Counts returns how many commands have waited, and how many were refused.
func (s *Scheduler) Counts() (delayed, refused uint64) { return s.delayed.Load(), s.refused.Load() }
