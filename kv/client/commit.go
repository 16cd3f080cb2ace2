package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// UnresolvedError is the error of a Commit or Txn whose outcome was still unknown when the call ended. It wraps an
// *rpcerr.AmbiguousError. It keeps references to the transaction's keys and values for Resolve, so the caller must not
// modify them.
type UnresolvedError struct {
	cause  error
	commit *commitCall
}

func (e *UnresolvedError) Error() string { return e.cause.Error() }
func (e *UnresolvedError) Unwrap() error { return e.cause }

// Resolve sends the commit again with its request id, through the same client. If the transaction was committed,
// Resolve returns its result. Otherwise Resolve commits it now, if its conditions still hold. If Resolve returns
// another *UnresolvedError, the outcome is still unknown. Any other error proves that the transaction has no effect.
// The cluster remembers a request for only ten minutes. After that, Resolve cannot determine the outcome.
//
// The outcome may also stay unknown before that, for example if the transaction requires that a key is missing, and
// another client has created it since. So pause between calls, and limit their number.
func (e *UnresolvedError) Resolve(ctx context.Context) (Written, error) {
	return e.commit.send(ctx, true)
}

// commitCall is a Commit that is ready to be sent.
type commitCall struct {
	c          *Client
	req        *vipkvpb.CommitRequest
	routingKey []byte        // see call.key
	extraTime  time.Duration // see call.extraTime
	start      callStart
	report     func(Progress) // Transaction.Progress; may be nil
}

// send carries out the commit. resumed is true if an earlier call of send had an unknown outcome.
func (cc *commitCall) send(ctx context.Context, resumed bool) (Written, error) {
	var res *vipkvpb.CommitResponse
	err := cc.c.do(ctx, call{
		name: "commit", key: cc.routingKey, writes: true, request: cc.req,
		extraTime: cc.extraTime, resumed: resumed, start: cc.start,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			if cc.report != nil {
				defer cc.pollProgress(ctx, conn)()
			}
			commit := vipkvpb.KVClient.Commit
			if len(cc.req.Sends)+len(cc.req.MemberChanges) > 0 { // an older node's Commit would drop them
				commit = vipkvpb.KVClient.CommitWithConversations
			}
			res, err = commit(vipkvpb.NewKVClient(conn), ctx, cc.req, opts...)
			return err
		}})
	if err != nil {
		if isAmbiguous(err) {
			err = &UnresolvedError{err, cc}
		}
		return Written{}, err
	}
	w := cc.c.clock.observeWrite(res)
	for _, a := range res.Appended {
		w.Appended = append(w.Appended, appended(a))
	}
	w.addConversations(res)
	return w, nil
}

// Progress describes the progress of a large transaction's commit. The fields count keys and streams. If the commit
// starts over after a conflict or a failure, Prepared and Committed start again from 0.
type Progress struct {
	Total     int // all keys and streams of the commit
	Prepared  int // locked, with their new values stored
	Committed int // unlocked again, with their new values visible
}

// progressInterval is the pause between two calls of KV.Progress.
const progressInterval = 100 * time.Millisecond

// pollProgress starts a goroutine that polls the progress of the commit on conn and passes it to cc.report. Errors are
// ignored. The function stop ends the goroutine and waits for it.
func (cc *commitCall) pollProgress(ctx context.Context, conn connection) (stop func()) {
	w, ended := cc.c.opts.World.Wait, make(chan struct{})
	ctx, cancel := context.WithCancel(ctx)
	w.Go(func() {
		defer close(ended)
		req := &vipkvpb.ProgressRequest{RequestId: cc.req.RequestId}
		for w.Sleep(ctx, progressInterval) == nil {
			if p, err := vipkvpb.NewKVClient(conn).Progress(ctx, req); err == nil && p.Total > 0 {
				cc.report(Progress{int(p.Total), int(p.Prepared), int(p.Committed)})
			}
		}
	})
	return func() {
		cancel()
		_ = w.Await(context.WithoutCancel(ctx), ended) // this context never ends
	}
}
