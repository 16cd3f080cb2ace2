package wait

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Lazy is a context with a deadline that starts its timer only when Done is called. Most reads are answered in less time
// than a timer takes. It uses Go's clock, and must not be copied.
type Lazy struct {
	parent   context.Context
	deadline time.Time
	blocks   Blocker

	mu        sync.Mutex
	cancelled atomic.Bool
	started   atomic.Bool        // timed and stop are set
	timed     context.Context    // the context with the timer
	stop      context.CancelFunc // cancels timed
}

// Blocker wants to know when the goroutine that uses a Lazy may block. Blocks may be called more than once.
type Blocker interface{ Blocks() }

// Init prepares an unused Lazy. blocks may be nil. The caller must call Cancel afterwards.
func (c *Lazy) Init(parent context.Context, deadline time.Time, blocks Blocker) {
	if earlier, ok := parent.Deadline(); ok && earlier.Before(deadline) {
		deadline = earlier
	}
	c.parent, c.deadline, c.blocks = parent, deadline, blocks
}

// WithLazyTimeout is s.WithTimeout for work that usually ends without waiting on the context.
func WithLazyTimeout(ctx context.Context, s Scheduler, d time.Duration) (context.Context, context.CancelFunc) {
	if _, isReal := s.(Real); !isReal {
		return s.WithTimeout(ctx, d)
	}
	c := new(Lazy)
	c.Init(ctx, time.Now().Add(d), nil)
	return c, c.Cancel
}

type blockerKey struct{}

// WillBlock tells the Blocker of ctx, if there is one, that the caller may block without waiting on ctx, as on a disk.
func WillBlock(ctx context.Context) {
	if b, ok := ctx.Value(blockerKey{}).(Blocker); ok {
		b.Blocks()
	}
}

// Cancel ends the context.
func (c *Lazy) Cancel() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancelled.Store(true); c.timed != nil {
		c.stop()
	}
}

// start returns the context with the timer, which the first call creates.
func (c *Lazy) start() context.Context {
	if c.started.Load() {
		return c.timed
	}
	if c.blocks != nil {
		c.blocks.Blocks()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timed == nil {
		if c.timed, c.stop = context.WithDeadline(c.parent, c.deadline); c.cancelled.Load() {
			c.stop()
		}
		c.started.Store(true)
	}
	return c.timed
}

// Deadline implements context.Context.
func (c *Lazy) Deadline() (time.Time, bool) { return c.deadline, true }

// Done implements context.Context.
func (c *Lazy) Done() <-chan struct{} { return c.start().Done() }

// Err implements context.Context.
func (c *Lazy) Err() error {
	if !c.started.Load() && !c.cancelled.Load() && c.parent.Err() == nil && time.Until(c.deadline) > 0 {
		return nil
	}
	return c.start().Err()
}

// Value implements context.Context.
func (c *Lazy) Value(key any) any {
	if _, ok := key.(blockerKey); ok && c.blocks != nil {
		return c.blocks
	}
	if c.started.Load() {
		// Package context uses Value to find the cancellable parent of a derived context. If it finds c.timed, it needs no
		// goroutine to pass on the cancellation.
		return c.timed.Value(key)
	}
	return c.parent.Value(key)
}
