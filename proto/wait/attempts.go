package wait

import (
	"context"
	"sync"
)

// Attempts tracks remote calls in flight, so that a call can be cancelled when its destination turns out to be the
// wrong one, for example after a change of leader. The type parameter To identifies a destination. The zero value is
// ready to use.
type Attempts[To any] struct {
	mu   sync.Mutex
	open map[*To]context.CancelFunc // keyed by pointer, so that each call has its own entry
}

// Begin registers a call with its destination and the function that cancels it. The caller must call done when the call
// has ended.
func (a *Attempts[To]) Begin(to To, cancel context.CancelFunc) (done func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open == nil {
		a.open = map[*To]context.CancelFunc{}
	}
	a.open[&to] = cancel
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.open, &to)
	}
}

// CancelIf calls obsolete with the destination of each call in progress, and cancels the call if the result is true.
func (a *Attempts[To]) CancelIf(obsolete func(To) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for to, cancel := range a.open {
		if obsolete(*to) {
			cancel()
		}
	}
}
