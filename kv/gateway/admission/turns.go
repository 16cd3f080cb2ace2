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
// The call first passes the node's limit on running calls, which so keeps this queue short. In all, it waits for half of its time
// at most, so that the one which gets the turn can still finish.
func (s *Share) takeTurn(ctx context.Context) error {
	if s.holdsTurn || s.Rule.OpensPipe {
		return nil
	}
	c, patience := s.control, ctx
	if left, ok := wait.Left(ctx, c.cfg.Wait); ok && !s.call.Stream {
		var cancel context.CancelFunc
		patience, cancel = c.cfg.Wait.WithTimeout(ctx, left/2)
		defer cancel()
	}
	if err := s.startRunning(nil); err != nil {
		return err
	}
	if s.large = true; s.acquireTurns(patience) {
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

// acquireTurns reports whether the call has got all its turns before ctx has ended.
func (s *Share) acquireTurns(ctx context.Context) bool {
	c := s.control
	if s.party.user != "" { // a user's further requests wait apart, and so not in front of other users
		if s.holdsUserTurn = c.turns.Acquire(ctx, s.party) == nil; !s.holdsUserTurn {
			return false
		}
	}
	// A tenant that the scheduler holds back has one large request at a time. A second one would be decoded while the tenant
	// should rest, and both would take twice as long.
	if c.cfg.Slices != nil && s.pool == c.tenants && c.cfg.Slices(s.party.tenant) {
		if s.holdsSoleTurn = c.soleTurns.Acquire(ctx, s.party.whole()) == nil; !s.holdsSoleTurn {
			return false
		}
	}
	s.holdsTurn = c.turns.Acquire(ctx, s.party.whole()) == nil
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
