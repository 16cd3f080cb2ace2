package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// RangeSteps lets Admin change single ranges. A step is one such change: a split or a transfer of leadership.
type RangeSteps interface {
	// Lookup returns the locations of up to limit ranges, starting at key (see route.Ranges.Lookup).
	Lookup(ctx context.Context, key []byte, limit int) ([]*internalpb.RangeLocation, error)
	// Step executes one step on the given store, which must lead the range.
	Step(ctx context.Context, store proto.StoreID, req *internalpb.AdminRangeRequest) (
		*internalpb.AdminRangeResponse, error)
}

// stepRetryPause is the pause before a failed step is retried.
const stepRetryPause = 100 * time.Millisecond

// findRange looks up a range. It returns the store that leads the range, or 0 if the leader is unknown, and the request
// to send to that store. If the placement driver does not know the range yet, the request's Step is nil and the store
// is 0.
type findRange func(context.Context) (proto.StoreID, *internalpb.AdminRangeRequest, error)

// runStep calls find, and sends the resulting request to the range's leader. It retries until the step succeeds or is
// refused. Each retry looks up the leader again. Retries are safe because steps are idempotent.
func (a *Admin) runStep(
	ctx context.Context, find findRange,
) (*internalpb.AdminRangeResponse, error) {
	hint := proto.StoreID(0)
	for {
		leader, req, err := find(ctx)
		if err != nil {
			return nil, err
		}
		if hint != 0 && req.Step != nil {
			leader = hint
		}
		if leader == 0 {
			err = &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: req.RangeId}}
		} else {
			var resp *internalpb.AdminRangeResponse
			if resp, err = a.Steps.Step(ctx, leader, req); err == nil {
				return resp, nil
			}
		}
		var again bool
		if hint, again = shouldRetryStep(err); !again {
			return nil, err
		}
		if (wait.Real{}).Sleep(ctx, stepRetryPause) != nil {
			return nil, errors.Join(err, ctx.Err())
		}
	}
}

// shouldRetryStep reports whether a failed step should be retried. hint is the leader's store according to err, or 0 if
// err names no leader.
func shouldRetryStep(err error) (hint proto.StoreID, again bool) {
	var notLeader *rpcerr.NotLeaderError
	if errors.As(err, &notLeader) {
		hint = proto.StoreID(notLeader.LeaderStore)
	}
	switch rpcerr.RetryOf(err) {
	case rpcerr.Elsewhere, rpcerr.Later:
		return hint, true
	}
	return hint, status.Code(err) == codes.Unavailable
}

// TransferLeader implements vipkvpb.AdminServer.
func (a *Admin) TransferLeader(ctx context.Context, req *vipkvpb.TransferLeaderRequest) (
	*vipkvpb.TransferLeaderResponse, error) {
	var step *internalpb.AdminRangeRequest
	find := func(ctx context.Context) (proto.StoreID, *internalpb.AdminRangeRequest, error) {
		v, err := a.Cluster.View(ctx)
		if err != nil {
			return 0, nil, fmt.Errorf("transfer range %d: %w", req.RangeId, err)
		}
		at := slices.IndexFunc(v.Ranges, func(r *internalpb.RangeStatus) bool {
			return r.Range.GetDesc().GetRangeId() == req.RangeId
		})
		if at < 0 {
			return 0, nil, status.Errorf(codes.NotFound, "there is no range %d", req.RangeId)
		}
		if slices.ContainsFunc(v.Stores, func(s *internalpb.StoreStatus) bool {
			down := s.State == vipkvpb.NodeState_NODE_STATE_UNREACHABLE ||
				s.State == vipkvpb.NodeState_NODE_STATE_LOST
			return down && s.Store.GetStoreId() == req.StoreId
		}) {
			return 0, nil, status.Errorf(codes.FailedPrecondition,
				"store %d sends no heartbeats; start its node, or choose a live store", req.StoreId)
		}
		r := v.Ranges[at]
		for _, p := range r.Range.Desc.Replicas {
			role := p.Role
			votes := role == internalpb.ReplicaRole_VOTER || role == internalpb.ReplicaRole_VOTER_INCOMING
			if p.StoreId == req.StoreId && votes {
				transfer := &internalpb.TransferLeaderStep{ToReplica: p.ReplicaId}
				step = &internalpb.AdminRangeRequest{RangeId: req.RangeId, Step: &internalpb.AdminRangeRequest_Transfer{Transfer: transfer}}
				return proto.StoreID(r.LeaderStore), step, nil
			}
		}
		return 0, nil, status.Errorf(codes.FailedPrecondition, "store %d has no voter of range %d",
			req.StoreId, req.RangeId)
	}
	if _, err := a.runStep(ctx, find); err != nil {
		return nil, err
	}
	if err := a.confirmTransfer(ctx, step, proto.StoreID(req.StoreId)); err != nil {
		return nil, err
	}
	return &vipkvpb.TransferLeaderResponse{}, nil
}

// confirmTransfer follows a transfer, which has ended when the old leader stepped down, although any replica may then win. It
// sends the same step to the target, where it succeeds only if that leads. If another store leads, it repeats the transfer.
func (a *Admin) confirmTransfer(ctx context.Context, step *internalpb.AdminRangeRequest, target proto.StoreID) error {
	const transfersMax = 3 // each one interrupts the range
	for asked, transfers := target, 1; ; {
		_, err := a.Steps.Step(ctx, asked, step)
		if err == nil && asked == target {
			return nil
		} else if err == nil {
			asked, transfers = target, transfers+1
			continue
		}
		leader, again := shouldRetryStep(err)
		if !again {
			return err
		}
		if asked = cmp.Or(leader, target); asked != target && transfers == transfersMax {
			return status.Errorf(codes.FailedPrecondition, "store %d leads range %d, because store %d has not taken or kept it in %d "+
				"attempts; vipkv status shows whether its node has a problem", asked, step.RangeId, target, transfers)
		}
		if (wait.Real{}).Sleep(ctx, stepRetryPause) != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}

// splitKeyBytesMax is the size of the longest plain key with its tenant id and space byte. The keys of streams are
// shorter. The placement driver saves both bounds of a range in one value, which longer bounds could overfill.
const splitKeyBytesMax = keys.TenantLength + 1 + mvcc.MaxKeyBytes

// SplitRange implements vipkvpb.AdminServer.
func (a *Admin) SplitRange(ctx context.Context, req *vipkvpb.SplitRangeRequest) (
	*vipkvpb.SplitRangeResponse, error) {
	if len(req.Key) == 0 {
		return nil, rpcerr.Invalid("key", "is empty")
	}
	if len(req.Key) > splitKeyBytesMax {
		return nil, rpcerr.TooLarge("key", len(req.Key), splitKeyBytesMax)
	}
	return a.split(ctx, req.Key, internalpb.Border_BORDER_MANUAL)
}

// split makes a range begin at a key, or at the next one where that is possible.
func (a *Admin) split(ctx context.Context, key []byte, reason internalpb.Border) (*vipkvpb.SplitRangeResponse, error) {
	find := func(ctx context.Context) (proto.StoreID, *internalpb.AdminRangeRequest, error) {
		found, err := a.Steps.Lookup(ctx, key, 1)
		if err != nil {
			return 0, nil, fmt.Errorf("split a range: %w", err)
		}
		if len(found) == 0 || !keys.Within(key, found[0].Desc.Start, found[0].Desc.End) {
			// A new range has not reported to the placement driver yet.
			return 0, &internalpb.AdminRangeRequest{}, nil
		}
		step := &internalpb.AdminRangeRequest{RangeId: found[0].Desc.GetRangeId(),
			Step: &internalpb.AdminRangeRequest_Split{Split: &internalpb.SplitStep{
				Key: key, Border: reason}}}
		return proto.StoreID(found[0].LeaderStore), step, nil
	}
	resp, err := a.runStep(ctx, find)
	if err != nil {
		return nil, err
	}
	// resp.Desc is the current descriptor of the range that ran the step. Unless that range already began at the key,
	// it is now the left side of the split, and ends at the split key.
	if d := resp.Desc; !bytes.Equal(d.GetStart(), key) {
		return &vipkvpb.SplitRangeResponse{RangeId: d.GetRangeId(), Key: d.GetEnd()}, nil
	}
	return &vipkvpb.SplitRangeResponse{Key: key}, nil // the range already began at the key
}
