package admission

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
)

// soleTurnRetryAfter is the pause that is asked of a large request which has not got its tenant's sole turn in time.
const soleTurnRetryAfter = 500 * time.Millisecond

// takeTurn blocks until fewer than largeRequestsMax large messages of the party are in progress. The call then holds a
// turn until the message's charge is released. Messages on a pipe need no turn.
func (s *Share) takeTurn(ctx context.Context) error {
	if s.holdsTurn || s.Rule.OpensPipe {
		return nil
	}
	if s.party.user != "" { // a user's further requests wait apart, and so not in front of other users
		if err := s.control.turns.Acquire(ctx, s.party); err != nil {
			return fmt.Errorf("wait for other large requests of the user: %w", err)
		}
		s.holdsUserTurn = true
	}
	if err := s.takeSoleTurn(ctx); err != nil {
		s.releaseTurn()
		return err
	}
	if err := s.control.turns.Acquire(ctx, s.party.whole()); err != nil {
		s.releaseTurn()
		return fmt.Errorf("wait for other large requests of the caller: %w", err)
	}
	s.holdsTurn = true
	return nil
}

// takeSoleTurn lets a tenant that the scheduler holds back have one large request at a time. A second one would be decoded
// while the tenant should rest, and both would take twice as long. A request waits for half of its time at most, so that
// the one which gets the turn can still finish.
func (s *Share) takeSoleTurn(ctx context.Context) error {
	c := s.control
	if c.cfg.Slices == nil || s.pool != c.tenants || !c.cfg.Slices(s.party.tenant) {
		return nil
	}
	patience := ctx
	if left, ok := wait.Left(ctx, c.cfg.Wait); ok {
		var cancel context.CancelFunc
		patience, cancel = c.cfg.Wait.WithTimeout(ctx, left/2)
		defer cancel()
	}
	if err := c.soleTurns.Acquire(patience, s.party.whole()); err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("wait for other large requests of the caller: %w", err)
		}
		c.refused.WithLabelValues("large_requests").Inc()
		return rpcerr.Throttled("the tenant's large requests are more than its share of a busy node", soleTurnRetryAfter)
	}
	s.holdsSoleTurn = true
	return nil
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
