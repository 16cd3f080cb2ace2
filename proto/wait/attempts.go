package wait

import (
	"context"
	"sync"
)

// Attempts tracks remote calls in flight, so that a call can be cancelled when its destination turns out to be the
// wrong one, for example after a change of leader. The type parameter To identifies a destination. The zero value is
// ready to use.
type Attempts[To any] struct {
	mu       sync.Mutex
	inFlight map[*To]context.CancelFunc // keyed by pointer, so that each call has its own entry
}

// Begin registers a call with its destination and the function that cancels it. The caller must call done when the call
// has ended.
func (a *Attempts[To]) Begin(to To, cancel context.CancelFunc) (done func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.inFlight == nil {
		a.inFlight = map[*To]context.CancelFunc{}
	}
	a.inFlight[&to] = cancel
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.inFlight, &to)
	}
}

// CancelIf cancels each call in flight for which obsolete(destination) is true.
func (a *Attempts[To]) CancelIf(obsolete func(To) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for to, cancel := range a.inFlight {
		if obsolete(*to) {
			cancel()
		}
	}
}
