package admission

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
)

// turnRetryAfter is the pause that is asked of a large request which has not got its turn in time.
const turnRetryAfter = 500 * time.Millisecond

// takeTurn blocks until fewer than largeRequestsMax large messages of the party are in progress. The call then holds a
// turn until the message's charge is released. Messages on a pipe need no turn.
//
// The call first passes the node's limit on running calls, which so keeps this queue short. It waits for half of its time at most,
// or three quarters if its tenant is held back, so that the one which gets the turn can still finish.
func (s *Share) takeTurn(ctx context.Context) error {
	if s.holdsTurn || s.Rule.OpensPipe {
		return nil
	}
	c := s.control
	patience, cancel := s.halfOf(ctx)
	defer cancel()
	if err := s.startRunning(nil); err != nil {
		return err
	}
	if s.large = true; s.acquireTurns(ctx, patience) {
		return nil
	}
	if s.releaseTurn(); ctx.Err() != nil {
		return fmt.Errorf("wait for other large requests of the caller: %w", ctx.Err())
	}
	c.refused.WithLabelValues("large_requests").Inc()
	return rpcerr.Throttled("the caller's other large requests leave this one too little time", turnRetryAfter)
}

// IsLarge reports whether the request has needed a turn. Once a unary call's request is decoded, any goroutine may ask.
func (s *Share) IsLarge() bool { return s.large }

// StepAside lets a large request wait for an unavailable range without holding what the requests for other ranges need. It
// gives up the call's turn and its place among the running calls, and moves its memory to a separate limit for the rest of
// the call. It reports false, and changes nothing, if that limit is reached or the call has ended. The answer of a read
// stays charged, so a read needs room there too.
func (s *Share) StepAside() bool {
	s.asideMu.Lock()
	defer s.asideMu.Unlock()
	if s.requestCharge == 0 {
		return s.asideCharge > 0
	}
	if !s.Rule.Writes && s.pool.room(s.party, unsent) < s.control.cfg.UnsentBytesMax/4 || !s.pool.take(s.party, setAside, s.requestCharge) {
		return false
	}
	if s.releaseTurn(); s.load.class != polls { // those start again on their own goroutine
		s.stopRunning(false)
	}
	s.pool.addIn(s.stripe, s.party, received, -s.requestCharge)
	s.requestCharge, s.asideCharge = 0, s.requestCharge
	return true
}

// halfOf returns a context that ends after half of the time that the call has left.
func (s *Share) halfOf(ctx context.Context) (context.Context, context.CancelFunc) {
	if left, ok := wait.Left(ctx, s.control.cfg.Wait); ok && !s.call.Stream {
		return s.control.cfg.Wait.WithTimeout(ctx, left/2)
	}
	return ctx, func() {}
}

// acquireTurns reports whether the call has got the turns that it needs before patience has ended.
func (s *Share) acquireTurns(ctx, patience context.Context) bool {
	c := s.control
	if s.party.user != "" { // a user's further requests wait apart, and so not in front of other users
		if s.holdsUserTurn = c.turns.Acquire(patience, s.party) == nil; !s.holdsUserTurn {
			return false
		}
	}
	// A tenant that the scheduler holds back has one large request at a time. A second one would be decoded while the tenant
	// should rest, and both would take twice as long. That is not worth a failed call. So one that has waited in vain ends the
	// tenant's rest, and gets half of its remaining time for an ordinary turn.
	if c.cfg.Slices != nil && s.pool == c.tenants && c.cfg.Slices(s.party.tenant) {
		if s.holdsSoleTurn = c.soleTurns.Acquire(patience, s.party.whole()) == nil; !s.holdsSoleTurn {
			if ctx.Err() != nil {
				return false
			} else if c.cfg.Scheduler != nil {
				c.cfg.Scheduler.ReportLate()
			}
			var cancel context.CancelFunc
			patience, cancel = s.halfOf(ctx)
			defer cancel()
		}
	}
	s.holdsTurn = c.turns.Acquire(patience, s.party.whole()) == nil
	return s.holdsTurn
}

// releaseTurn ends the turns that the call holds.
func (s *Share) releaseTurn() {
	if s.holdsTurn {
		s.control.turns.Release(s.party.whole())
	}
	if s.holdsSoleTurn {
		s.control.soleTurns.Release(s.party.whole())
	}
	if s.holdsUserTurn {
		s.control.turns.Release(s.party)
	}
	s.holdsTurn, s.holdsSoleTurn, s.holdsUserTurn = false, false, false
}
