package gateway

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file keeps the order of a pipe's sequences (I5). Any call can wait for the one before it, but a sequence then gets
// only one write for each round of replication. So a call that consists of one command offers that command while it waits,
// and the call whose turn it is takes the offers behind it along to the leader, as mvcc.Command.Followers.

// The limits of the followers of one command.
const (
	followersMax     = 256
	followerBytesMax = 256 << 10 // total mvcc.Command.Price
)

// isOneCommand reports whether a method has no effect before it passes its request to execute.
func isOneCommand(method string) bool {
	switch method {
	case vipkvpb.KV_Put_FullMethodName, vipkvpb.KV_Delete_FullMethodName, vipkvpb.KV_Add_FullMethodName,
		vipkvpb.KV_AddExpiring_FullMethodName, vipkvpb.KV_SetMax_FullMethodName, vipkvpb.KV_Commit_FullMethodName,
		vipkvpb.KV_CommitWithConversations_FullMethodName,
		vipkvpb.Streams_Append_FullMethodName, vipkvpb.Streams_AppendRemembered_FullMethodName,
		vipkvpb.Streams_BatchAppend_FullMethodName, vipkvpb.Conversations_Send_FullMethodName,
		vipkvpb.Conversations_SendWithOptions_FullMethodName:
		return true
	}
	return false
}

// sequenced is a call of a sequence. All methods accept nil, which stands for any other call.
type sequenced struct {
	step *pipe.Step
	// patience ends after half of the call's time. A call that got its turn later would probably end in doubt.
	patience context.Context
	stop     context.CancelFunc
	offers   bool  // the call is one command, which it has not yet sent
	missed   error // the call's answer, if it has waited for its turn in vain
}

type sequencedKey struct{}

// beginSequenced returns nil if the call is in no sequence. Otherwise the caller must call end.
func beginSequenced(ctx context.Context, req *pipe.Request) (context.Context, *sequenced) {
	if req.Step == nil {
		return ctx, nil
	}
	s := &sequenced{step: req.Step, patience: ctx, stop: func() {}, offers: isOneCommand(req.Method)}
	if left, ok := wait.Left(ctx, wait.Real{}); ok {
		s.patience, s.stop = context.WithTimeout(ctx, left/2)
	}
	if s.offers {
		ctx = context.WithValue(ctx, sequencedKey{}, s)
	}
	return ctx, s
}

// awaitStart returns nil when the call may be authorised and given to its method. That takes a place among the node's running
// calls, for which an earlier call of the sequence must not be left waiting.
func (s *sequenced) awaitStart() error {
	switch {
	case s == nil:
		return nil
	case s.offers:
		return s.step.AwaitOffer(s.patience)
	}
	return s.step.AwaitTurn(s.patience)
}

// end lets the next call go on if this one has succeeded. After a refusal it must not: if that answer were lost, a retry could
// succeed behind the later calls.
func (s *sequenced) end(answer any, err error) {
	if s == nil {
		return
	}
	defer s.stop()
	if err == nil && mvcc.IsWhole(answer) {
		s.step.Pass()
	}
}

// offer is the command of a call that waits for its turn.
type offer struct {
	cmd *mvcc.Command
	// taken holds a token while an earlier call has the command, and for good once its own call has taken it back. The
	// token's holder owns the other fields.
	taken   chan struct{}
	resp    *mvcc.Response // not nil: the command has succeeded
	inDoubt bool           // it may have taken effect
}

// send is Router.Send, but a call of a sequence first waits for its turn.
func (g *Gateway) send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	s, _ := ctx.Value(sequencedKey{}).(*sequenced)
	if s == nil || !s.offers {
		return g.cfg.Router.Send(ctx, cmd)
	}
	s.offers = false
	own := &offer{cmd: cmd, taken: make(chan struct{}, 1)}
	s.step.Offer(own)
	skipped := s.step.AwaitTurn(s.patience)
	own.taken <- struct{}{}
	switch {
	case own.resp != nil && own.inDoubt:
		return cmd.AfterAmbiguous(own.resp), nil
	case own.resp != nil:
		return own.resp, nil
	case skipped != nil:
		if s.missed = skipped; own.inDoubt {
			s.missed = rpcerr.Ambiguous("the write was sent with an earlier one of its sequence, which got no answer")
		}
		return nil, s.missed
	}
	first := *cmd
	first.InDoubt = own.inDoubt
	offers := g.takeOffers(s.step, &first)
	inDoubt := true // after a panic
	defer func() {
		for _, o := range offers {
			o.inDoubt = o.inDoubt || inDoubt
			<-o.taken
		}
	}()
	resp, err := g.cfg.Router.Send(ctx, &first)
	if err != nil {
		inDoubt = !isRefusal(err)
		return nil, err
	}
	for i := range min(len(offers), len(resp.Followers)) {
		offers[i].resp = resp.Followers[i]
	}
	inDoubt = resp.FollowersInDoubt
	return resp, nil
}

// sendBatchInSequence tries a BatchAppend as one command, if the call is in a sequence. Unless it fails, the call has its turn
// afterwards, and may send the items that have no outcome.
func (g *Gateway) sendBatchInSequence(ctx context.Context, items []*batchItem, id *vipkvpb.RequestId) error {
	s, _ := ctx.Value(sequencedKey{}).(*sequenced)
	if s == nil {
		return nil
	}
	if len(items) <= batchStreamsMax {
		err := g.sendAppends(ctx, items, id)
		if s.missed != nil {
			return s.missed
		}
		if errors.Is(err, errBatchFailed) {
			return status.Error(codes.Internal, err.Error())
		}
	}
	if !s.offers {
		return nil
	}
	s.offers = false // nothing was sent
	return s.step.AwaitTurn(s.patience)
}

// takeOffers takes the offers directly behind a step, and makes their commands the followers of first.
func (g *Gateway) takeOffers(step *pipe.Step, first *mvcc.Command) (offers []*offer) {
	if !g.cfg.ClusterVersion.Open(version.Outcomes) {
		return nil
	}
	for last, bytes := first, 0; len(offers) < followersMax; {
		next, work := step.Next()
		o, _ := work.(*offer)
		if o == nil || !o.cmd.MayFollow(last) || bytes+o.cmd.Price > followerBytesMax {
			break
		}
		select {
		case o.taken <- struct{}{}:
		default:
			return offers
		}
		offers, first.Followers = append(offers, o), append(first.Followers, o.cmd)
		step, last, bytes = next, o.cmd, bytes+o.cmd.Price
	}
	return offers
}

// isRefusal reports whether an error of Router.Send means that no attempt has taken effect.
func isRefusal(err error) bool {
	_, typed := errors.AsType[rpcerr.Error](err)
	return (typed || errors.Is(err, mvcc.ErrMultiRange)) && rpcerr.RetryOf(err) != rpcerr.Unknown
}
