package sim

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// wallTime converts virtual time to the time.Time that the production code sees.
func wallTime(at int64) time.Time { return time.Unix(0, epochMS*ms+at).UTC() }

// process is a simulated process, from its start to its end. It implements wait.Scheduler: each goroutine of the
// production code runs as a coroutine, called a fiber. A waiting fiber is resumed only by an event of the kernel, so
// only one fiber runs at a time. kill ends the process, wherever its fibers are waiting.
type process struct {
	k     *kernel
	r     *rand.Rand
	after func(d int64, kind string, run func()) // schedules an event of the process (doc.go, I2)
	dead  bool                                   // kill was called

	fibers []*fiber  // in the order of their creation
	idle   []*fiber  // fibers without work; reusing them avoids growing new stacks
	waits  []*waiter // fibers that are blocked in Await
}

var _ wait.Scheduler = (*process)(nil)

// fiber is a coroutine that runs one goroutine of the production code at a time. resume and stop come from iter.Pull,
// and yield suspends the fiber.
type fiber struct {
	p      *process
	work   func()
	resume func() (struct{}, bool)
	stop   func()
	yield  func(struct{}) bool
}

// waiter is a fiber that waits for a channel, perhaps with a deadline.
type waiter struct {
	f         *fiber
	ready     <-chan struct{}
	done      bool // woken, by the channel or the deadline
	signalled bool // woken by the channel
}

// killed is the panic value that unwinds a fiber after its process has ended.
type killed struct{}

// runDelay draws the delay until a runnable fiber gets the processor.
func (p *process) runDelay() int64 { return between(p.r, 0, 50*us) }

// Go implements wait.Scheduler.
func (p *process) Go(f func()) {
	p.after(p.runDelay(), "go", func() {
		if len(p.idle) == 0 {
			fb := &fiber{p: p}
			fb.resume, fb.stop = iter.Pull(fb.loop)
			p.fibers, p.idle = append(p.fibers, fb), append(p.idle, fb)
		}
		fb := p.idle[len(p.idle)-1]
		fb.work, p.idle = f, p.idle[:len(p.idle)-1]
		p.run(fb)
	})
}

// loop runs the functions that process.Go assigns to the fiber, until the process is killed.
func (f *fiber) loop(yield func(struct{}) bool) {
	defer func() {
		if v := recover(); v != nil && v != (killed{}) {
			panic(v)
		}
	}()
	for f.yield = yield; ; f.p.park() {
		f.work()
		f.work, f.p.idle = nil, append(f.p.idle, f)
	}
}

// run resumes a fiber until it waits or has done its work.
func (p *process) run(f *fiber) {
	previous := p.k.current
	p.k.current = f
	f.resume()
	p.k.current = previous
	p.poll()
}

// park suspends the current fiber until run resumes it.
func (p *process) park() {
	f := p.k.current
	if f == nil || f.p != p {
		panic("sim: Await or Sleep was called outside the fibers of its process")
	}
	if p.dead || !f.yield(struct{}{}) {
		panic(killed{})
	}
}

// poll wakes the fibers whose channels are ready. It must be called after code that may have made a channel ready.
func (p *process) poll() {
	p.waits = slices.DeleteFunc(p.waits, func(w *waiter) bool {
		if !w.done && tryReceive(w.ready) {
			w.done, w.signalled = true, true
			p.after(p.runDelay(), "wake", func() { p.run(w.f) })
		}
		return w.done
	})
}

func tryReceive(ready <-chan struct{}) bool {
	select {
	case <-ready:
		return true
	default:
		return false
	}
}

// kill ends all fibers. Their deferred calls run, but cannot wait, and events that they schedule do not happen.
func (p *process) kill() {
	p.dead = true
	p.waits = nil
	previous := p.k.current
	for _, f := range p.fibers {
		p.k.current = f
		f.stop()
	}
	p.k.current = previous
	p.fibers, p.idle = nil, nil
}

// Await implements wait.Scheduler.
func (p *process) Await(ctx context.Context, ready <-chan struct{}) error {
	if p.dead {
		panic(killed{})
	}
	if tryReceive(ready) {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	w := &waiter{f: p.k.current, ready: ready}
	p.waits = append(p.waits, w)
	if at, ok := deadline(ctx); ok {
		p.after(at-p.k.now, "deadline", func() {
			if !w.done {
				w.done = true
				p.run(w.f)
			}
		})
	}
	p.park()
	if w.signalled {
		return nil
	}
	return ctx.Err()
}

// Sleep implements wait.Scheduler.
func (p *process) Sleep(ctx context.Context, d time.Duration) error {
	if p.dead {
		panic(killed{})
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	until := p.k.now + max(d.Nanoseconds(), 0)
	if at, ok := deadline(ctx); ok {
		until = min(until, at)
	}
	f := p.k.current
	p.after(until-p.k.now, "sleep", func() { p.run(f) })
	p.park()
	return ctx.Err()
}

// WithTimeout implements wait.Scheduler.
func (p *process) WithTimeout(
	ctx context.Context, d time.Duration,
) (context.Context, context.CancelFunc) {
	at := p.k.now + d.Nanoseconds()
	if outer, ok := deadline(ctx); ok {
		at = min(at, outer)
	}
	c := &virtualContext{Context: ctx, k: p.k, at: at}
	return c, func() { c.cancelled = true }
}

// virtualContext is a context with a deadline in virtual time. It needs no Done channel, because code that may run in a
// simulation blocks only through its wait.Scheduler, which checks the deadline. Cancelling the context does not wake a
// waiting fiber: the fiber sees the cancellation only when its wait ends.
type virtualContext struct {
	context.Context
	k         *kernel
	at        int64 // the deadline, in virtual time
	cancelled bool
}

// Deadline implements context.Context.
func (c *virtualContext) Deadline() (time.Time, bool) { return wallTime(c.at), true }

// Done implements context.Context.
func (c *virtualContext) Done() <-chan struct{} { return nil }

// Err implements context.Context.
func (c *virtualContext) Err() error {
	switch err := c.Context.Err(); {
	case err != nil:
		return err
	case c.cancelled:
		return context.Canceled
	case c.k.now >= c.at:
		return context.DeadlineExceeded
	}
	return nil
}

// deadline returns the deadline of a context in virtual time.
func deadline(ctx context.Context) (at int64, ok bool) {
	t, ok := ctx.Deadline()
	return t.UnixNano() - epochMS*ms, ok
}
