package txn

import (
	"bytes"
	"context"
	"math"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/turn"
)

func newTurns(cfg Config) *turn.Table {
	if cfg.Clock != nil {
		return turn.NewTable(cfg.Wait, cfg.Clock)
	}
	began := time.Now()
	return turn.NewTable(cfg.Wait, func() time.Duration { return time.Since(began) })
}

// executeTurn carries out one step of a turn.
func (c *command) executeTurn(ctx context.Context, r *internalpb.TurnRequest) (_ *mvcc.Response, err error) {
	claim, resp := turn.Request{Tenant: c.Tenant, Owner: string(r.Owner), Spans: c.Spans, Client: r.Client}, &vipkvpb.LockResponse{}
	switch r.Step {
	case internalpb.TurnRequest_STEP_QUEUE:
		resp.Held, err = c.e.turns.Queue(ctx, claim)
	case internalpb.TurnRequest_STEP_HOLD:
		resp.Held, err = c.e.turns.Hold(claim)
	case internalpb.TurnRequest_STEP_RELEASE:
		c.e.turns.Release(claim)
	default:
		err = rpcerr.Invalid("turn.step", "is unknown")
	}
	if err != nil {
		return nil, err
	}
	return &mvcc.Response{Message: resp}, nil
}

// clientWrite describes the command to the table of turns. ok is false if no turn may block it.
func (c *command) clientWrite() (w turn.Request, ok bool) {
	commit, _ := c.Message.(*vipkvpb.CommitRequest)
	if r, ok := c.Message.(*internalpb.PrewriteRequest); ok {
		commit = r.Part
	}
	return turn.Request{Tenant: c.Tenant, Owner: string(commit.GetTurnOwner().GetId()), Spans: c.Spans}, commit != nil || c.Written != nil
}

// checkTurns refuses a write to the keys of another transaction's turn. The write has its timestamp, now. So if it passes,
// it precedes the snapshot of every turn that begins later.
func (c *command) checkTurns(now proto.Timestamp) error {
	if c.e.turns.Empty() {
		return nil
	}
	age := time.Duration(math.MaxInt64) // without a request id, the write may have waited for any time
	if issued := issuedMs(c.Command); issued != 0 {
		age = time.Duration(now.Physical()-issued) * time.Millisecond
	}
	if c.awaitsTurns() { // the age counts only if that wait is in vain
		c.age, age = age, 0
	}
	if w, ok := c.clientWrite(); ok && c.e.turns.Blocks(w, age) {
		return rpcerr.Locked("a long transaction has locked the key; try again, or allow the call more time")
	}
	return nil
}

// awaitsTurns is false for a prewrite whose transaction may have intents, because the turn's reads may be waiting for those.
func (c *command) awaitsTurns() bool { return c.Kind == mvcc.KindWrite && !c.NoWait && !c.Continued }

// executeBetweenTurns is executeOrWait, but also waits for a short turn, and shows the turns in a list of locks.
func (c *command) executeBetweenTurns(ctx context.Context) (*mvcc.Response, error) {
	resp, err := c.executeOrWait(ctx)
	if err != nil && c.awaitsTurns() && rpcerr.IsLocked(err) {
		w, _ := c.clientWrite()
		c.e.turns.Await(ctx, w, func() { resp, err = c.executeOrWait(ctx) })
		if rpcerr.IsLocked(err) {
			c.e.turns.WaitedInVain(w, c.age)
		}
	}
	if page := mvcc.AnswerOf[*vipkvpb.LocksResponse](resp); page != nil && !c.e.turns.Empty() {
		c.listTurns(page)
	}
	return resp, err
}

// listTurns adds the turns on its keys to a page of locks.
func (c *command) listTurns(page *vipkvpb.LocksResponse) {
	span := c.Spans[0]
	if next := keys.FromRouting(c.Tenant, page.ResumeToken); bytes.Compare(next, span.Start) > 0 {
		span.End = next
	}
	for _, h := range c.e.turns.List(c.Tenant, span) {
		page.Turns = append(page.Turns, &vipkvpb.HeldTurn{Owner: []byte(h.Owner), Client: h.Client,
			FirstKey: bytes.TrimPrefix(h.FirstKey, keys.Plain(c.Tenant, nil)), HeldMs: h.Held.Milliseconds(), BlockedWrites: h.Blocked})
	}
}

// TurnStats returns the totals of the store's turns.
func (e *Executor) TurnStats() turn.Stats { return e.turns.Stats() }
