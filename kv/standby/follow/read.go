package follow

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// readTimeout bounds Reader.Between.
	readTimeout = 6 * time.Second
	// applyPause is the time between two looks at whether a round is applied.
	applyPause = 20 * time.Millisecond
)

// Reader lets any node read the rows of standbys. It never delays a Follower.
type Reader struct {
	KV     tenant.SystemKV
	Fences *tenant.Fences
}

// Position returns the newest timestamp at which a standby can be read.
func (r Reader) Position(ctx context.Context, t proto.TenantID) (proto.Timestamp, error) {
	if err := r.Fences.Learn(ctx); err != nil {
		return 0, err
	}
	p, err := r.position(ctx, t)
	return p.applied, err
}

func (r Reader) position(ctx context.Context, t proto.TenantID) (position, error) {
	value, _, _, err := r.KV.Get(ctx, positionsKey)
	if err != nil {
		return position{}, err
	}
	all, err := decodePositions(value)
	if err == nil && (!all[t].consistent() || r.Fences.Pair(t).GetStep() == internalpb.PairRecord_UNUSABLE) {
		err = status.Error(codes.FailedPrecondition, "the standby has no complete copy of the tenant; see `vipkv standby status`")
	}
	return all[t], err
}

// Between calls read until no round was applied during a call. That call has seen rows which the primary had at one moment,
// because a round is recorded as received before its first patch (I1). at is the timestamp at which read reads.
//
// Only the primary can settle an intent, so a read that meets one waits for a later round.
func (r Reader) Between(ctx context.Context, t proto.TenantID, at proto.Timestamp, read func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	first, err := r.position(ctx, t)
	p := first
	for err == nil && limited.Err() == nil {
		if at < p.safePoint {
			return &rpcerr.BelowSafePointError{BelowSafePoint: &vipkvpb.BelowSafePoint{At: uint64(at), SafePoint: uint64(p.safePoint)}}
		}
		if p.applied < p.received {
			_ = wait.Real{}.Sleep(limited, applyPause) // the loop ends with limited
			p, err = r.position(ctx, t)
			continue
		}
		before, result := p, read(limited)
		if p, err = r.position(ctx, t); err == nil && p == before && limited.Err() == nil {
			return result
		}
	}
	if err == nil && p == first {
		return status.Error(codes.FailedPrecondition, "the standby does not advance, and cannot be read at this time, as in the middle of "+
			"a transaction; choose an earlier time with --at, or see `vipkv standby status`")
	}
	return cmp.Or[error](err, rpcerr.Throttled("the standby is busy with its primary's writes", time.Second))
}
