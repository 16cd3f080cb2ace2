package txn

import (
	"bytes"
	"context"

	"github.com/google/btree"

	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The tests in package txn_test use these names.
type (
	Latches = latches
	Guard   = guard
)

// LatchedKeys returns the number of entries in the latches.
func LatchedKeys(l *latches) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.points.Len() + len(l.mu.multiKey) + l.mu.waiters + l.mu.waitingSpans
}

// CountComparisons counts the comparisons of latched keys from now on. l must be empty.
func CountComparisons(l *latches) *int {
	n := 0
	l.mu.points = btree.NewG(16, func(a, b *point) bool {
		n++
		return bytes.Compare(a.key, b.key) < 0
	})
	return &n
}

// WaitingFor returns the number of entries that a guard keeps for the guards that wait for it.
func WaitingFor(g *guard) int { return len(g.dependents) }

// LanesInUse returns the number of lanes with commands in flight.
func LanesInUse(e *Executor) (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, l := range e.mu.lanes {
		if l.users.Load() != 0 {
			n++
		}
	}
	return n
}

// NewLatches returns latches without an executor.
func NewLatches(waitersMax int) *latches { return newLatches(waitersMax, wait.Real{}) }

// Acquire enters a guard and waits for its turn. It fails with the context's error or that of Enter.
func (l *latches) Acquire(ctx context.Context, spans []mvcc.Span) (*guard, error) {
	turn := make(chan struct{})
	g := &guard{spans: spans, onGranted: func() { close(turn) }}
	if err := l.Enter(g); err != nil {
		return nil, err
	}
	select {
	case <-turn:
		return g, nil
	case <-ctx.Done():
	}
	if !l.Abandon(g) {
		l.Release(g)
	}
	return nil, ctx.Err()
}

// Release releases a guard that Acquire has returned.
func (l *latches) Release(g *guard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.releaseLocked([]*guard{g})
}

// CountsNothing reports whether a drained executor has no work counted against its limits.
func CountsNothing(e *Executor) bool {
	for _, l := range e.mu.lanes {
		if l.groups != 0 || l.bytes != 0 || l.coldBytes != 0 || l.evaluating.Load() != 0 || LatchedKeys(l.latches) != 0 {
			return false
		}
	}
	return e.groupsInFlight.Load() == 0 && e.waves[0].inFlight.groups == 0 && e.waves[0].inFlight.writes == 0 &&
		e.waves[1].inFlight.groups == 0 && e.waves[1].inFlight.writes == 0 && len(e.pairedWriters.open) == 0
}
