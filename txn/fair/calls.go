package fair

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/striped"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/fair/policy"
	"github.com/vipkv/vipkv/txn/fair/shed"
)

// callsPoll is the time between two looks at the waiting calls while none arrives or ends.
const callsPoll = 25 * time.Millisecond

// calls is the part of a Scheduler that limits the running calls of all tenants. Package shed makes its decisions.
type calls struct {
	// What the last change has left, for readers without the lock.
	busy, overloaded, shedding atomic.Bool
	load                       atomic.Pointer[shed.Load] // never nil
	calmUntil                  atomic.Uint64             // the bits of shed.Node.CalmUntil

	stripes striped.Set[stripe]

	mu      sync.Mutex
	node    *shed.Node
	serving bool // Scheduler.serveCalls runs
}

// Call is a tenant's call on the node that has received it. It must not be copied after its first use.
type Call struct {
	call   shed.Call
	window *Window
	stripe *stripe // in which it has started; nil: none
	late   bool    // its client says that calls are late, or lost
}

// Caller describes who makes a call.
type Caller struct {
	Tenant proto.TenantID
	User   string // of the token, if any
	Writes bool
	Bytes  int // see Call.Grow
	// HidesDeadline is true if the caller may give up long before the deadline of the call's context.
	HidesDeadline bool
	// For a call on a pipe: the window of its connection, how long it has been delayed on its way, how many calls its
	// client reports as shed, and whether those that wait in the client are late.
	Window *Window
	Age    time.Duration
	Unsent uint32
	Late   bool
}

// Init prepares an unused Call.
func (c *Call) Init(by Caller) {
	c.call = shed.Call{Tenant: by.Tenant, User: by.User, Writes: by.Writes, Bytes: by.Bytes,
		HidesDeadline: by.HidesDeadline, Age: seconds(by.Age), Unsent: by.Unsent}
	if c.window, c.late = by.Window, by.Late || by.Unsent > 0; by.Window != nil {
		c.call.Window = &by.Window.state
	}
}

// Grow raises the size of a call that neither waits nor runs to n bytes of a write, and reports whether it has become large.
func (c *Call) Grow(n int) (becameLarge bool) {
	old := c.call.Bytes
	c.call.Bytes = max(old, n)
	return old < shed.LargeBytes && n >= shed.LargeBytes
}

// Window is the advice for one connection of a client. The zero value advises nothing.
type Window struct {
	state shed.Window // guarded by calls.mu
	size  atomic.Uint32
}

// Size returns how many calls the client should have in progress on the connection, or 0 if it need not hold any back.
func (w *Window) Size() uint32 { return w.size.Load() }

func (w *Window) publishLocked() {
	if w != nil && w.size.Load() != uint32(w.state.Size()) {
		w.size.Store(uint32(w.state.Size()))
	}
}

// Screen returns the error of Start if that is already certain, so that the call's request need not be read. It does not
// block. deadline may be zero.
func (s *Scheduler) Screen(c *Call, deadline time.Time) error {
	if !s.calls.busy.Load() {
		return nil
	}
	c.call.Left = s.left(deadline)
	now := s.lockCalls()
	defer s.calls.mu.Unlock()
	if s.calls.node.For(&c.call).Screen(now, &c.call) {
		return s.shedLocked(now, c)
	}
	return nil
}

// Start waits until a call may run. The caller then calls Finish. Start fails with the context's error, or with a
// *rpcerr.ThrottledError as soon as it is clear that the call cannot end in time.
func (s *Scheduler) Start(ctx context.Context, c *Call) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	deadline, _ := ctx.Deadline()
	c.call.Left = s.left(deadline)
	st, now := s.stripeFor(c)
	if st != nil && !c.late && st.start(now, c) {
		return nil
	}
	now = s.lockCalls()
	defer s.calls.mu.Unlock()
	if st != nil {
		s.calls.collectLocked(now, st)
	}
	if c.late && c.call.Window.HoldsBack(now) {
		s.ReportLate()
	}
	s.calls.node.For(&c.call).Arrive(now, &c.call)
	s.calls.publishCalmLocked(now)
	var err error
	if c.call.State == policy.Waiting {
		err = s.awaitCallLocked(ctx, c, now)
	}
	if err == nil && c.call.State == policy.Refused {
		return s.shedLocked(now, c)
	}
	return err
}

// awaitCallLocked waits until a call is started or refused. It releases calls.mu meanwhile.
func (s *Scheduler) awaitCallLocked(ctx context.Context, c *Call, now float64) error {
	decided, serves := make(chan struct{}), !s.calls.serving
	c.call.Wake, s.calls.serving = decided, true
	s.advanceCallsLocked(now)
	s.calls.mu.Unlock()
	if serves {
		s.cfg.Wait.Go(s.serveCalls)
	}
	err := s.cfg.Wait.Await(ctx, decided)
	if now = s.lockCalls(); err != nil {
		s.calls.node.For(&c.call).End(now, &c.call, false)
		s.advanceCallsLocked(now)
	}
	return err
}

// Finish ends a call that Start has admitted. served is true if the call has got its result, and not an error such as a
// timeout or a refusal. The call may then be started again.
func (s *Scheduler) Finish(c *Call, served bool) {
	if c.stripe != nil && c.stripe.finish(seconds(s.cfg.Clock()), c, served) {
		return
	}
	now := s.lockCalls()
	defer s.calls.mu.Unlock()
	s.calls.node.For(&c.call).End(now, &c.call, served)
	c.call.Age, c.call.Unsent, c.late = 0, 0, false
	c.window.publishLocked()
	s.advanceCallsLocked(now)
}

// left returns the seconds until a deadline. Only the real clock can be compared with deadlines.
func (s *Scheduler) left(deadline time.Time) float64 {
	if _, isReal := s.cfg.Wait.(wait.Real); isReal && !deadline.IsZero() {
		return seconds(time.Until(deadline))
	}
	return math.Inf(1)
}

func (s *Scheduler) shedLocked(now float64, c *Call) error {
	node := s.calls.node.For(&c.call)
	if !node.IsFull(now) { // the client must not hold back other calls
		return rpcerr.Throttled("earlier calls are too slow for this one to end before its deadline", retryAfter)
	}
	c.window.publishLocked()
	return rpcerr.Overloaded("the node is overloaded", time.Duration(math.Round(node.Pause()*1000))*time.Millisecond)
}

// lockCalls takes calls.mu, makes a tick if one is due, and returns the time.
func (s *Scheduler) lockCalls() float64 {
	s.calls.mu.Lock()
	now, node := s.now(), s.calls.node
	if node.TickDue(now) {
		for i := range s.calls.stripes.All {
			s.calls.collectLocked(now, &s.calls.stripes.All[i])
		}
		node.SetGate(&s.verdict.Load().Verdict)
		node.Tick(now, seconds(s.cfg.RunQueueDelay()))
		s.calls.load.Store(node.Load())
		s.calls.busy.Store(node.Busy(now) || node.Large().Busy(now))
		s.calls.overloaded.Store(node.Overloaded(now) || node.Large().Overloaded(now))
		s.calls.shedding.Store(s.calls.busy.Load() && node.Load().Shed > 0)
		s.advanceCallsLocked(now)
	}
	return now
}

// advanceCallsLocked wakes the waiting calls that the policy starts or refuses now.
func (s *Scheduler) advanceCallsLocked(now float64) {
	s.calls.node.Advance(now, func(c *shed.Call) { close(c.Wake) })
}

// serveCalls ends the waits of calls on time. It returns when none waits.
func (s *Scheduler) serveCalls() {
	for serving := true; serving; {
		_ = s.cfg.Wait.Sleep(context.Background(), callsPoll) // this context never ends
		s.advanceCallsLocked(s.lockCalls())
		_, waiting := s.calls.node.Calls()
		serving = waiting > 0
		s.calls.serving = serving
		s.calls.mu.Unlock()
	}
}

// Overloaded reports whether the node's queue stood when a call last came or went. Screen may then refuse many calls.
func (s *Scheduler) Overloaded() bool { return s.calls.overloaded.Load() }

// Shedding reports whether the node is full, and has lately shed calls.
func (s *Scheduler) Shedding() bool {
	if !s.calls.shedding.Load() {
		return false
	}
	s.lockCalls()
	defer s.calls.mu.Unlock()
	return s.calls.shedding.Load()
}

// ShortOfCPU reports whether goroutines have lately had to wait for processors.
func (s *Scheduler) ShortOfCPU() bool {
	s.lockCalls()
	defer s.calls.mu.Unlock()
	return s.calls.node.ShortOfCPU()
}

// Load returns the rates of served and shed calls in the last few seconds.
func (s *Scheduler) Load() *shed.Load {
	s.lockCalls()
	defer s.calls.mu.Unlock()
	return s.calls.node.Load()
}

// Demand returns how many calls the tenant has lately made on this node for each that was served. It does not block.
func (s *Scheduler) Demand(t proto.TenantID) float64 { return s.calls.load.Load().Demand(t) }

// CallCounts returns how many calls have waited, and how many were shed.
func (s *Scheduler) CallCounts() shed.Counts {
	s.calls.mu.Lock()
	defer s.calls.mu.Unlock()
	return s.calls.node.Counts()
}
