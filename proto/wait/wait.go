package wait

import (
	"context"
	"errors"
	"time"
)

// Scheduler implements all ways of waiting. Its methods may be called concurrently.
type Scheduler interface {
	// Sleep returns nil after d, or the context's error as soon as it ends.
	Sleep(ctx context.Context, d time.Duration) error
	// Await returns nil once it has received from ready or ready is closed, or the context's error. If both have
	// happened, it returns nil.
	Await(ctx context.Context, ready <-chan struct{}) error
	// WithTimeout is context.WithTimeout on the scheduler's clock.
	WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc)
	// Go runs f concurrently. The caller determines when f ends.
	Go(f func())
}

// ErrStopping is the result of a wait for a service of this node that has ended because the node stops. Other nodes may
// still have the service.
var ErrStopping = errors.New("the node stops")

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
	return ctx.Err() // select chooses at random if both have happened
}

// Await implements Scheduler.
func (Real) Await(ctx context.Context, ready <-chan struct{}) error {
	select {
	case <-ready:
		return nil
	case <-ctx.Done():
	}
	select { // the one above chooses at random if both have happened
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
func (Real) Go(f func()) { go f() }

// Or returns s, or Real if s is nil.
func Or(s Scheduler) Scheduler {
	if s == nil {
		return Real{}
	}
	return s
}

// Limit returns a context that ends after d at the latest, for work that ends before the caller does. If ctx ends
// sooner by itself, Limit returns it unchanged, which is cheaper than WithTimeout; then the CancelFunc does nothing.
func Limit(
	ctx context.Context, s Scheduler, d time.Duration,
) (context.Context, context.CancelFunc) {
	if _, real := s.(Real); real {
		if at, ok := ctx.Deadline(); ok && time.Until(at) <= d {
			return ctx, func() {}
		}
	}
	return s.WithTimeout(ctx, d)
}

// All runs all fs concurrently and returns when all have returned. If one of them panics, All panics with the same
// value, so that the caller can recover.
func All(s Scheduler, fs ...func()) {
	done, panics := make(chan struct{}, len(fs)), make(chan any, len(fs))
	for _, f := range fs {
		s.Go(func() {
			defer func() {
				if p := recover(); p != nil {
					panics <- p
				}
				done <- struct{}{}
			}()
			f()
		})
	}
	for range fs {
		_ = s.Await(context.Background(), done) // this context never ends
	}
	if len(panics) > 0 {
		panic(<-panics)
	}
}

// Signal wakes the goroutine that waits for c, whose capacity is 1, or else the next one that will wait for it.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
