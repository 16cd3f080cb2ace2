package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	backoffMin   = 10 * time.Millisecond
	backoffMax   = 500 * time.Millisecond
	reroutesMax  = 3   // limit on consecutive retries without a pause
	brokenMax    = 3   // limit on internal errors in one call (see verdict.broken)
	locateRanges = 100 // the number of routes that one Locate asks for
)

// call describes one operation. It stays the same in all attempts, except for the request id.
type call struct {
	name    string        // for errors
	key     []byte        // routing key; nil: any node
	writes  bool          // the operation may change data (I2)
	once    bool          // must not be retried once it may have been executed
	resumed bool          // an earlier call with the same message had an unknown outcome
	sent    identified    // the request, if it has a request id; attempt fills in a missing id
	extra   time.Duration // extends the timeouts of the call and of each attempt
	invoke  invoke
}

// identified is a message with a request id.
type identified interface {
	GetRequestId() *vipkvpb.RequestId
}

type connection = grpc.ClientConnInterface

// invoke sends the request of a call once on conn, and stores the answer for the caller.
type invoke func(ctx context.Context, conn connection, opts ...grpc.CallOption) error

// progress is the state of one operation across its attempts.
type progress struct {
	tried    map[string]int // attempts at each endpoint
	hint     string         // the leader's endpoint, from a NotLeader error in the last attempt
	unknown  bool           // an attempt may have been executed (I2)
	ownID    bool           // the client made the request id, not the caller
	last     error          // error of the newest attempt
	failures int            // pauses so far; each one doubles the backoff
	reroutes int            // immediate retries since the last pause
	broken   int            // errors with verdict.broken so far
	timeouts int            // grows with each timeout; attemptTime derives its limit from it
}

// do makes attempts at op until one succeeds, one fails for good, or the call times out.
func (c *Client) do(ctx context.Context, op call) error {
	if c.refused != nil {
		return fmt.Errorf("%s: %w", op.name, c.refused)
	}
	if c.opts.Credential != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+c.opts.Credential)
	}
	ctx, cancel := c.opts.World.Wait.WithTimeout(ctx, c.opts.Timeout+op.extra)
	defer cancel()
	p := progress{tried: make(map[string]int), unknown: op.resumed}
	p.ownID = op.sent != nil && len(op.sent.GetRequestId().GetId()) == 0
	for {
		if c.gate.Take(ctx, user{}) != nil {
			if p.last == nil {
				p.last = errNotSent
			}
			return c.finish(ctx, op, &p, false)
		}
		addr, sent, err := c.attempt(ctx, op, &p)
		if err == nil {
			c.gate.leave(false, c.opts.World.Now())
			return nil
		}
		v := c.judge(ctx, op, addr, err, &p)
		c.gate.leave(v.timeout || v.throttled, c.opts.World.Now())
		if sent && v.unknown && op.writes {
			p.unknown = true
		}
		p.last = err
		if !v.again || p.broken >= brokenMax || (op.once && p.unknown) {
			return c.finish(ctx, op, &p, v.settles)
		}
		if !c.pause(ctx, v, &p) {
			return c.finish(ctx, op, &p, false)
		}
	}
}

// attempt sends op once. sent is false if the request certainly did not leave this process.
func (c *Client) attempt(ctx context.Context, op call, p *progress) (addr string, sent bool, err error) {
	addr, conn, others, err := c.pool.pick(c.preferred(ctx, op, p), p.tried)
	p.hint = ""
	if err != nil {
		return addr, false, err
	}
	if others {
		limited, cancel := c.opts.World.Wait.WithTimeout(ctx, c.attemptTime(op, p))
		defer cancel()
		ctx = limited
	}
	if p.ownID && len(op.sent.GetRequestId().Id) == 0 {
		id, _ := c.clock.newID() // preferred may just have learned the cluster's time
		op.sent.GetRequestId().Id = id[:]
	}
	var to peer.Peer
	err = op.invoke(ctx, conn, grpc.Peer(&to))
	if err == nil {
		c.pool.answered(addr, true)
		return addr, true, nil
	}
	if s := c.pool.untrusted(addr); s != nil && to.Addr == nil {
		return addr, false, s
	}
	return addr, to.Addr != nil, rpcerr.Decode(err)
}

// attemptTime returns the timeout for one attempt. It applies only if there are other endpoints to try. An operation
// that must not be sent twice gets at least half of Options.Timeout, because it cannot be retried after a timeout, and
// its outcome would stay unknown.
func (c *Client) attemptTime(op call, p *progress) time.Duration {
	limit := c.opts.AttemptTimeout << min(p.timeouts/len(c.opts.Endpoints), 6)
	if op.once {
		return max(limit, c.opts.Timeout/2)
	}
	return limit + op.extra
}

// preferred returns the endpoints for op, the best first.
func (c *Client) preferred(ctx context.Context, op call, p *progress) []string {
	if p.hint != "" {
		return []string{p.hint}
	}
	if op.key == nil {
		return nil
	}
	r := c.routes.find(op.key)
	if !r.fresh(c.opts.World.Now()) {
		c.locate(ctx, op.key)
		r = c.routes.find(op.key)
	}
	if r == nil {
		return nil
	}
	if c.follower != nil {
		return r.followersFirst(c.opts.World.Draw)
	}
	return append([]string{r.leader}, r.replicas...)
}

// locate asks a node for the routes from key on, unless another call is asking or a Locate has just failed. Calls also
// succeed without routes, since any node accepts any call (I4).
func (c *Client) locate(ctx context.Context, key []byte) {
	if !c.routes.startLocate(c.opts.World.Now()) {
		return
	}
	pause := c.opts.World.Now().Add(locateEvery)
	defer func() { c.routes.endLocate(pause) }()
	limit := c.opts.AttemptTimeout
	if r := c.routes.find(key); r != nil && r.leader != "" {
		limit /= 10 // do not wait long, because the cached route is still usable
	}
	ctx, cancel := c.opts.World.Wait.WithTimeout(ctx, limit)
	defer cancel()
	addr, conn, _, err := c.pool.pick(nil, nil)
	if err != nil {
		return
	}
	res, err := vipkvpb.NewKVClient(conn).Locate(ctx, &vipkvpb.LocateRequest{Start: key, Limit: locateRanges})
	if err != nil {
		if limit == c.opts.AttemptTimeout && classify(rpcerr.Decode(err)).silent {
			c.pool.answered(addr, false)
			c.routes.dropLeader(addr)
		}
		return
	}
	c.pool.answered(addr, true)
	c.clock.answer(res.NowMs)
	c.routes.update(res.Ranges, c.opts.World.Now())
	if c.routes.find(key).fresh(c.opts.World.Now()) {
		pause = time.Time{}
	}
}

// judge classifies the error of an attempt at addr, and corrects routes, endpoints and the clock accordingly.
func (c *Client) judge(ctx context.Context, op call, addr string, err error, p *progress) verdict {
	p.tried[addr]++
	v := classify(err)
	var typed rpcerr.Error
	if op.sent != nil && errors.As(err, &typed) {
		v.settles = rpcerr.Settles(err, op.sent)
	}
	if v.timeout && c.pool.busy(addr, c.opts.AttemptTimeout/2) {
		p.tried[addr]-- // the right node, but busy: the next attempt gets twice the time
		p.timeouts += len(c.opts.Endpoints)
	} else if v.silent && ctx.Err() == nil {
		c.pool.answered(addr, false)
		c.routes.dropLeader(addr)
	}
	if v.timeout {
		p.timeouts++
	}
	if v.broken {
		p.broken++
	}
	var notLeader *rpcerr.NotLeaderError
	var stale *rpcerr.StaleEpochError
	var outside *rpcerr.RequestOutsideWindowError
	switch {
	case errors.As(err, &notLeader):
		c.routes.setLeader(notLeader.RangeId, notLeader.LeaderEndpoint)
		p.hint = notLeader.LeaderEndpoint
	case errors.As(err, &stale):
		c.routes.update(stale.Ranges, c.opts.World.Now())
		p.tried[addr]-- // the same node may lead the new range too
	case errors.As(err, &outside):
		c.clock.answer(outside.NowMs)
		fault.Sometimes("request-id-kept", p.ownID && p.unknown)
		if p.ownID && !p.unknown && !outside.ClientId { // (I1)
			fault.Reached("request-id-renewed")
			id, _ := c.clock.newID()
			op.sent.GetRequestId().Id = id[:]
			v.again, v.reroute, p.hint = true, true, addr
			p.tried[addr]--
		}
	}
	if v.wait > 0 {
		p.tried[addr]-- // the right node, but busy
	}
	return v
}

// pause waits before the next attempt. If there is a better endpoint to try, it returns at once. Otherwise it backs
// off exponentially, for at least the time that the server asked for. It returns false if no time is left for an
// attempt.
func (c *Client) pause(ctx context.Context, v verdict, p *progress) bool {
	if v.reroute && (p.hint != "" || v.fresh) && p.reroutes < reroutesMax {
		p.reroutes++
		return ctx.Err() == nil
	}
	p.reroutes = 0
	d := min(backoffMin<<min(p.failures, 10), backoffMax)
	p.failures++
	d = max(d/2+time.Duration(c.opts.World.Draw(int64(d/2))), v.wait)
	if deadline, ok := ctx.Deadline(); ok && deadline.Sub(c.opts.World.Now()) <= d {
		return false
	}
	return c.opts.World.Wait.Sleep(ctx, d) == nil
}

// finish returns the error for the caller (I2). settles is true if the last error proves that no attempt took effect.
func (c *Client) finish(ctx context.Context, op call, p *progress, settles bool) error {
	err := p.last
	if e := ctx.Err(); e != nil && !errors.Is(err, e) && !settles {
		switch status.Code(err) {
		case codes.DeadlineExceeded, codes.Canceled:
			err = e // the status adds nothing to the context's error
		default:
			err = fmt.Errorf("%w: %w", e, err)
		}
	}
	if !p.unknown || settles {
		return fmt.Errorf("%s: %w", op.name, err)
	}
	var ambiguous *rpcerr.AmbiguousError
	if errors.As(err, &ambiguous) {
		return fmt.Errorf("%s: %w", op.name, err)
	}
	reason := "an earlier attempt got no answer, and the last error does not tell its outcome"
	return fmt.Errorf("%s: %w: %w", op.name, rpcerr.Ambiguous(reason), err)
}
