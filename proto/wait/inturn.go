package wait

import (
	"context"
	"sync/atomic"
)

// AllInTurn calls f with each number below n, and waits for all calls to return. It is All for calls that rarely block,
// and starts no goroutine for those. They run in turn on the caller's goroutine until one calls Done on its context, as
// it does before any wait, or WillBlock. The remaining calls then start at once, so that their waits overlap.
func AllInTurn(ctx context.Context, s Scheduler, n int, f func(ctx context.Context, i int)) {
	t := &inTurn{Context: ctx, s: s, n: int64(n), f: f, ended: make(chan struct{})}
	own := 0
	for i := t.next.Add(1) - 1; i < t.n; i = t.next.Add(1) - 1 {
		f(t, int(i))
		own++
	}
	if own == n {
		return
	}
	_ = ctx.Done()                             // the caller may watch for this, too
	_ = s.Await(context.Background(), t.ended) // this context never ends
	if t.panicked != nil {
		panic(t.panicked)
	}
}

// inTurn is the context of the calls on the caller's goroutine.
type inTurn struct {
	context.Context
	s    Scheduler
	n    int64
	f    func(context.Context, int)
	next atomic.Int64 // the first number that nobody has taken

	ended    chan struct{} // closed when the calls of startRest have returned
	panicked any           // set before that
}

// Done implements context.Context.
func (t *inTurn) Done() <-chan struct{} {
	t.startRest()
	return t.Context.Done()
}

// Blocks implements Blocker.
func (t *inTurn) Blocks() {
	t.startRest()
	WillBlock(t.Context)
}

// Value implements context.Context.
func (t *inTurn) Value(key any) any {
	if _, ok := key.(blockerKey); ok {
		return t
	}
	return t.Context.Value(key)
}

// startRest starts the remaining calls.
func (t *inTurn) startRest() {
	if first := t.next.Swap(t.n); first < t.n {
		rest := make([]func(), t.n-first)
		for i := range rest {
			rest[i] = func() { t.f(t.Context, int(first)+i) }
		}
		t.s.Go(func() {
			defer close(t.ended)
			defer func() { t.panicked = recover() }()
			All(t.s, rest...)
		})
	}
}
