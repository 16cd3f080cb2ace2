package client

import (
	"context"
	"errors"
	"time"
)

// errNoRetryToken means that a call which the node has shed must pause again before its next attempt.
var errNoRetryToken = errors.New("no token for a retry")

// target is where an attempt goes.
type target struct {
	addr string
	conn connection
	// limited is true if the attempt gets a timeout of its own, because another node could serve the call.
	limited bool
	turn    turn
	token   bool // the attempt holds a token of the link's retryBudget
}

// chooseTarget picks the endpoint for the next attempt.
func (c *Client) chooseTarget(ctx context.Context, op call, state *callState) (to target, err error) {
	preferred := c.endpointsFor(ctx, op, state)
	to.addr, to.conn, to.limited, err = c.pool.pick(state.primary.after(preferred), state.nextAddr, state.failures)
	if (state.lastErr != nil || op.waits) && c.awaitSpare(ctx, to.conn) {
		to.addr, to.conn, to.limited, err = c.pool.pick(state.primary.after(preferred), state.nextAddr, state.failures)
	}
	// A single endpoint may be a balancer, unless the route has only this node, as its leader and its replica.
	_, isLink := to.conn.(*link)
	alone := len(preferred) == 1 || len(preferred) == 2
	to.limited = to.limited || isLink && !alone && !c.administers
	return to, err
}

// awaitTarget picks the endpoint for the next attempt, and waits for a turn at its gate. The caller then calls target.leave.
// pickErr is an error of pool.pick, and gateErr is errNoRetryToken or an error of gate.enter.
func (c *Client) awaitTarget(ctx context.Context, op call, state *callState) (to target, pickErr, gateErr error) {
	if to, pickErr = c.chooseTarget(ctx, op, state); pickErr != nil || op.ungated || op.waits {
		return to, pickErr, nil
	}
	for {
		l, isLink := to.conn.(*link)
		if !isLink {
			return to, nil, nil
		}
		// A retry that can end the doubt about a write is always worth sending.
		if to.token = state.shed && !state.maybeDone; to.token && !l.gate.retries.take(c.opts.World.Now()) {
			return to, nil, errNoRetryToken
		}
		var waited bool
		to.turn, waited, gateErr = l.gate.enter(ctx, c.routes, func() time.Time { return c.sendBy(ctx, state) })
		if gateErr != nil {
			to.leave(verdict{retry: true})
			return to, nil, gateErr
		}
		to.turn.large = state.requestBytes > largeRequestBytes
		if !waited || c.follower != nil { // any replica serves a follower read
			return to, nil, nil
		}
		// Meanwhile the leader may have changed, or the node may have fallen silent.
		next, err := c.chooseTarget(ctx, op, state)
		if err == nil && next.conn == to.conn {
			return to, nil, nil
		}
		if to.leave(verdict{retry: true}); err != nil {
			return next, err, nil
		}
		to = next
	}
}

// sendBy returns the time after which a call no longer waits for an overloaded node. A large request keeps half of its time.
func (c *Client) sendBy(ctx context.Context, state *callState) time.Time {
	if state.sendBy.IsZero() {
		deadline, _ := ctx.Deadline() // Client.do has set one
		margin := deadline.Sub(c.opts.World.Now()) / 2
		if state.requestBytes <= largeRequestBytes {
			margin = min(margin, sendMargin)
		}
		state.sendBy = deadline.Add(-margin)
	}
	return state.sendBy
}

// noteFailure tells the link and the pool's outage of an attempt's error, and sets state.unserved.
func (c *Client) noteFailure(op call, to target, sent bool, v verdict, state *callState) {
	l, isLink := to.conn.(*link)
	if state.unserved = false; !isLink || !sent && v.noAnswer && !v.timeout { // no node had any work
		return
	}
	if v.shed {
		l.answered(l.trafficOf(op))
		l.trafficOf(op).lastShed.setNow()
	}
	if v.otherSite && !v.reroute { // no other endpoint has served the call either
		l.suspect(nil)
	}
	if state.unserved = v.shed || v.otherSite || isUnreachable(state.lastErr); state.unserved {
		c.pool.outage.failed()
	} else if !v.retry {
		c.pool.outage.end()
	}
}

// leave gives up what the attempt holds at its gate. v is the verdict on its error, if it has failed.
func (to target) leave(v verdict) {
	l, _ := to.conn.(*link)
	switch g := to.turn.gate; {
	case g == nil:
	case v.shed:
		held := to.turn
		time.AfterFunc(refusalHold, func() { held.leave(l.Window(), verdict{shed: true}) })
	default:
		to.turn.leave(l.Window(), v)
	}
	if to.token && !v.shed {
		l.gate.retries.refund()
	}
}
