package gateway

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto/backoff"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/turn"
)

const (
	// turnRenewal is the pause between two renewals of a turn during its Commit.
	turnRenewal = turn.Lease / 5
	// A write that a turn has refused is sent again after a pause, which doubles between these bounds.
	lockedPauseMin, lockedPauseMax = 10 * time.Millisecond, 400 * time.Millisecond
	// With less than lockedLeftMin until its deadline, the caller gets the refusal, and so knows that the write had no
	// effect. That includes the attempts of the SDKs, which retry by themselves.
	lockedLeftMin = 1500 * time.Millisecond
)

// turnOf returns the part of a turn that the caller may lock.
func (g *Gateway) turnOf(ctx context.Context, owner *vipkvpb.RequestId, keys *vipkvpb.Turn) (none coordinator.Turn, err error) {
	if err := g.cfg.ClusterVersion.Require(version.Turns, "a turn"); err != nil {
		return none, err
	}
	if err := mvcc.ValidTurn(owner.GetId(), keys); err != nil {
		return none, err
	}
	p := Principal(ctx)
	keys = p.Policy().Lockable(keys) // may divide the scans into too many
	var client string
	if c, _ := ctx.Value(callerKey{}).(*caller); c != nil && c.From != nil {
		client = c.From.RemoteAddr().String()
	}
	return g.cfg.Commits.Turn(p.Tenant(), owner.Id, client, keys), mvcc.ValidTurn(owner.Id, keys)
}

// lockTurn is Lock for a request about a turn.
func (g *Gateway) lockTurn(ctx context.Context, req *vipkvpb.LockRequest) (*vipkvpb.LockResponse, error) {
	if req.Turn == nil || req.Renew && req.Release {
		return nil, rpcerr.Invalid("renew", "needs a turn, and excludes release")
	}
	if len(req.Key)+len(req.Holds) > 0 {
		return nil, rpcerr.Invalid("turn", "excludes key and holds")
	}
	t, err := g.turnOf(ctx, req.Owner, req.Turn)
	resp := &vipkvpb.LockResponse{}
	switch {
	case err != nil:
	case req.Release:
		err = t.Release(ctx)
	case req.Renew:
		resp.Held, err = t.Renew(ctx)
	default:
		resp.Held, err = t.Take(ctx)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// keepTurn renews the turn of a Commit, as a best effort, on a goroutine that stop ends and waits for.
func (g *Gateway) keepTurn(ctx context.Context, req *vipkvpb.CommitRequest) (stop func()) {
	stopped, ended := make(chan struct{}), make(chan struct{})
	due := func() bool {
		pause, cancel := g.cfg.Wait.WithTimeout(ctx, turnRenewal)
		defer cancel()
		return g.cfg.Wait.Await(pause, stopped) != nil && ctx.Err() == nil
	}
	g.cfg.Wait.Go(func() {
		defer close(ended)
		for due() {
			if t, err := g.turnOf(ctx, req.TurnOwner, keysOfCommit(req)); err == nil {
				// A renewal is not cancelled by stop, or it could arrive after the caller's release.
				limited, cancel := g.cfg.Wait.WithTimeout(ctx, turnRenewal)
				_, _ = t.Renew(limited)
				cancel()
			}
		}
	})
	return func() {
		close(stopped)
		_ = g.cfg.Wait.Await(context.WithoutCancel(ctx), ended) // this context never ends
	}
}

func keysOfCommit(req *vipkvpb.CommitRequest) *vipkvpb.Turn {
	t := &vipkvpb.Turn{}
	for _, c := range req.Conditions {
		t.Reads = append(t.Reads, c.GetKey())
	}
	for _, u := range req.Unchanged {
		t.Scans = append(t.Scans, &vipkvpb.Turn_Span{Start: u.GetStart(), End: u.GetEnd()})
	}
	for _, m := range req.Mutations {
		t.Writes = append(t.Writes, m.GetKey())
	}
	return t
}

// awaitTurns pauses if a turn has refused a write with err, and reports whether to send the write again. So callers without
// an SDK wait instead of failing. The call then counts as waiting for a lock, and leaves its place to others.
func (g *Gateway) awaitTurns(ctx context.Context, err error, pauses int) bool {
	if err == nil || !rpcerr.IsLocked(err) {
		return false
	}
	if left, _ := wait.Left(ctx, g.cfg.Wait); left < lockedLeftMin {
		return false
	}
	if c, _ := ctx.Value(callerKey{}).(*caller); pauses == 0 && c != nil && !c.waitForTurn() {
		return false
	}
	// The simulator never gets here, because wait.Left returns 0 there. So the jitter may be random.
	return g.cfg.Wait.Sleep(ctx, backoff.Policy{Min: lockedPauseMin, Max: lockedPauseMax}.Pause(pauses)) == nil
}

// waitForTurn is Share.WaitForTurn. A call on a pipe never waits: it would keep its place in the pipe, and its SDK retries.
func (c *caller) waitForTurn() bool {
	return !c.Stream && !c.piped && (c.share == nil || c.share.WaitForTurn())
}
