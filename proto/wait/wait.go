package wait

import (
	"context"
	"errors"
	"time"
)

// Scheduler provides sleeping, blocking, timeouts and goroutines. Its methods may be called
// concurrently.
type Scheduler interface {
	// Sleep blocks for d and returns nil. If ctx ends first, Sleep returns the context's error.
	Sleep(ctx context.Context, d time.Duration) error
	// Await blocks until it can receive from ready, and returns nil. If ctx ends first, it returns the context's error.
	// If both have happened, Await prefers ready and returns nil.
	Await(ctx context.Context, ready <-chan struct{}) error
	// WithTimeout is context.WithTimeout on the scheduler's clock.
	WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc)
	// Go runs f concurrently. The caller is responsible for making f return.
	Go(f func())
}

// ErrStopping means that a service is unavailable because this node is shutting down. Other nodes may still provide the
// service.
var ErrStopping = errors.New("the node is stopping")

// Real uses Go's clock and goroutines.
type Real struct{}

var _ Scheduler = Real{}

// Sleep implements Scheduler.
func (Real) Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return ctx.Err() // not nil if ctx has ended, even if select chose the timer
}

// Await implements Scheduler.
func (Real) Await(ctx context.Context, ready <-chan struct{}) error {
	select {
	case <-ready:
		return nil
	case <-ctx.Done():
	}
	select { // prefer ready: the first select chooses at random if both have happened
	case <-ready:
		return nil
	default:
		return ctx.Err()
	}
}

// WithTimeout implements Scheduler.
func (Real) WithTimeout(
	ctx context.Context, d time.Duration,
) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d)
}

// Go implements Scheduler.
func (Real) Go(f func()) {
	go func() {
		growStack(0)
		f()
	}()
}

// growStack declares a 10 KiB array, which makes the runtime grow the goroutine's stack to 16 KiB.
// That is enough for the usual work of such a goroutine: evaluating a database command. Growing the stack once, while
// it is empty, is cheap. Without growStack, the runtime would double the stack several times during deep calls, and
// adjust every frame each time. The parameter and the result keep the compiler from removing the array.
//
//go:noinline
func growStack(i int) byte {
	var frame [10 << 10]byte
	return frame[i]
}

// OrReal returns s, or Real if s is nil.
func OrReal(s Scheduler) Scheduler {
	if s == nil {
		return Real{}
	}
	return s
}

// EnsureTimeout returns a context that ends after at most d. It is a cheaper form of s.WithTimeout. If the deadline of
// ctx is at most d away, EnsureTimeout may return ctx itself and a CancelFunc that does nothing. So the caller must not
// rely on the CancelFunc to stop work in progress.
func EnsureTimeout(
	ctx context.Context, s Scheduler, d time.Duration,
) (context.Context, context.CancelFunc) {
	if _, isReal := s.(Real); isReal {
		if at, ok := ctx.Deadline(); ok && time.Until(at) <= d {
			return ctx, func() {}
		}
	}
	return WithLazyTimeout(ctx, s, d)
}

// All runs the functions fs concurrently and waits for them to return. If one of them panics, All repeats the panic on
// the caller's goroutine, so that the caller can recover.
func All(s Scheduler, fs ...func()) {
	if len(fs) == 1 {
		fs[0]()
		return
	}
	done, panics := make(chan struct{}, len(fs)), make(chan any, len(fs))
	run := func(f func()) {
		defer func() {
			if p := recover(); p != nil {
				panics <- p
			}
			done <- struct{}{}
		}()
		f()
	}
	for i, f := range fs {
		if i < len(fs)-1 {
			s.Go(func() { run(f) })
		} else {
			run(f) // saves a goroutine
		}
	}
	for range fs {
		_ = s.Await(context.Background(), done) // this context never ends
	}
	if len(panics) > 0 {
		panic(<-panics)
	}
}

// Signal sends on c without blocking. c must have capacity 1, so that the signal is kept if no goroutine is waiting.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Left returns the time until the deadline of ctx. ok is false if there is none, or if s is not Real, whose clock is the
// only one that deadlines can be compared with.
func Left(ctx context.Context, s Scheduler) (d time.Duration, ok bool) {
	deadline, ok := ctx.Deadline()
	if _, isReal := s.(Real); !ok || !isReal {
		return 0, false
	}
	return time.Until(deadline), true
}
