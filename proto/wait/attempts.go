package wait

import (
	"context"
	"sync"
)

// Attempts tracks remote calls in flight, so that a call can be cancelled when its destination turns out to be the
// wrong one, for example after a change of leader. The type parameter To identifies a destination. The zero value is
// ready to use.
type Attempts[To any] struct {
	mu sync.Mutex
	// inFlight holds the destination of each call, by the address of its cancel function. The address of the
	// destination would not do as a key: if To is an empty type, all such addresses may be equal.
	inFlight map[*context.CancelFunc]To
}

// Begin registers a call with its destination and the function that cancels it. The caller must call done when the call
// has ended.
func (a *Attempts[To]) Begin(to To, cancel context.CancelFunc) (done func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.inFlight == nil {
		a.inFlight = map[*context.CancelFunc]To{}
	}
	a.inFlight[&cancel] = to
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.inFlight, &cancel)
	}
}

// CancelIf cancels each call in flight for which obsolete(destination) is true.
func (a *Attempts[To]) CancelIf(obsolete func(To) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for cancel, to := range a.inFlight {
		if obsolete(to) {
			(*cancel)()
		}
	}
}
