package txn

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A command and its followers enter their lane one after the other, without waiting for outcomes, so they can share a group.
// Each writes a key of the one before it, so the latches keep their order. A follower is evaluated only if the write before it
// has succeeded (I19).

// errPredecessorFailed is retried by the router, because a plain retry may have joined the follower's write (attempts.go).
func errPredecessorFailed() error { return rpcerr.Throttled("the write before this one has failed", 0) }

// link connects a command to its follower.
type link struct {
	write *write        // the command's first write; nil if that has not entered the lane
	known chan struct{} // closed when write is final
}

// set records a command's first write. Only the command's goroutine calls it. k may be nil.
func (k *link) set(w *write) {
	if k == nil {
		return
	}
	select {
	case <-k.known:
	default:
		k.write = w
		close(k.known)
	}
}

// executeSequence is Execute for a command with followers. They get one attempt, and wait for no intent.
func (c *command) executeSequence(ctx context.Context) (*mvcc.Response, error) {
	n := 1 + len(c.Followers)
	resps, errs, runs := make([]*mvcc.Response, n), make([]error, n), make([]func(), n)
	c.link = &link{known: make(chan struct{})}
	runs[0] = func() {
		defer c.link.set(nil)
		resps[0], errs[0] = c.run(ctx)
	}
	last := c
	for i, cmd := range c.Followers {
		if !cmd.MayFollow(last.Command) {
			return nil, rpcerr.Invalid("followers", "must each write a key of the command before")
		}
		routed, before := *cmd, last.link
		routed.Range, routed.Epoch = c.Range, c.Epoch
		f := &command{Command: &routed, e: c.e, link: &link{known: make(chan struct{})}}
		runs[i+1], last = func() {
			defer f.link.set(nil)
			if c.e.cfg.Wait.Await(ctx, before.known) != nil || before.write == nil {
				errs[i+1] = errPredecessorFailed()
				return
			}
			f.after = before.write
			resps[i+1], errs[i+1] = f.execute(ctx)
			f.measure(resps[i+1])
		}, f
	}
	wait.All(c.e.cfg.Wait, runs...)
	if errs[0] != nil {
		return nil, errs[0]
	}
	out, succeeded := *resps[0], 1 // a retry may share resps[0]
	for succeeded < n && errs[succeeded] == nil {
		succeeded++
	}
	out.Followers = resps[1:succeeded]
	out.FollowersInDoubt = slices.ContainsFunc(errs[succeeded:], func(err error) bool {
		return err == nil || rpcerr.RetryOf(err) == rpcerr.Unknown
	})
	return &out, nil
}
