package pipe

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

const skippedReason = "skipped in its sequence" // the SDKs know this text

// IsSkipped reports whether err is the answer to a call that was not carried out because of those before it in its sequence.
func IsSkipped(err error) bool {
	throttled, ok := errors.AsType[*rpcerr.ThrottledError](err)
	return ok && throttled.GetReason() == skippedReason
}

// Step is the place of a call in a sequence (vipkvpb.Call.Position). The calls of a sequence run side by side like all others,
// so the handler keeps their order: it calls AwaitTurn before the call can have an effect.
type Step struct {
	previous *Step // nil for the first call, and once the call has ended
	next     atomic.Pointer[Step]
	position uint32
	offer    atomic.Pointer[any] // nil before Offer, and once the call has ended
	once     sync.Once           // closes offered
	offered  chan struct{}       // closed by Offer, or else when the call ends
	passed   bool                // set before ended is closed
	ended    chan struct{}
}

// follow returns the step of the call that comes after the one with s, or nil if position is 0. s may be nil.
func (s *Step) follow(position uint32) *Step {
	if position == 0 {
		return nil
	}
	next := &Step{position: position, offered: make(chan struct{}), ended: make(chan struct{})}
	switch {
	case position == 1:
	case s != nil && s.position == position-1 && position <= callsMax: // the first step keeps all others in memory
		next.previous = s
		s.next.Store(next)
	default:
		next.previous = s.follow(1)
		next.previous.end()
	}
	return next
}

// AwaitTurn returns nil once the previous call has passed. If that fails, or if ctx ends first, the call is skipped (IsSkipped).
func (s *Step) AwaitTurn(ctx context.Context) error {
	if s.previous == nil || isClosedBefore(ctx, s.previous.ended) && s.previous.passed {
		return nil
	}
	return rpcerr.Throttled(skippedReason, 0)
}

// AwaitOffer is like AwaitTurn, but also returns nil once the previous call has made an offer.
func (s *Step) AwaitOffer(ctx context.Context) error {
	if s.previous != nil && isClosedBefore(ctx, s.previous.offered) && s.previous.offer.Load() != nil {
		return nil
	}
	return s.AwaitTurn(ctx)
}

// Offer publishes work that an earlier call may do for this one.
func (s *Step) Offer(work any) {
	s.offer.Store(&work)
	s.once.Do(func() { close(s.offered) })
}

// Next returns the next call's step and its offer. Both are nil unless that call has made an offer, and has not ended.
func (s *Step) Next() (*Step, any) {
	next := s.next.Load()
	if next != nil {
		if work := next.offer.Load(); work != nil {
			return next, *work
		}
	}
	return nil, nil
}

// Pass records that the call has succeeded. The next call gets its turn when the handler has returned.
func (s *Step) Pass() { s.passed = true }

// end is called when the call has its answer. s may be nil.
func (s *Step) end() {
	if s != nil {
		s.previous = nil
		s.offer.Store(nil)
		close(s.ended)
		s.once.Do(func() { close(s.offered) })
	}
}

func isClosedBefore(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
	}
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}
