package client

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// EraseReceipt describes a finished erasure.
type EraseReceipt struct {
	// Time is the argument with which EraseUserBefore repeats the erasure. It comes from the cluster's calendar, and its nanoseconds
	// order it among the writes of its millisecond. It is zero if a node of 0.6.0 or older has answered.
	Time time.Time
	// Position is the erasure's place in the tenant's history, for EraseOptions.Position. With it, a repetition spares all that
	// may be newer, whatever the clocks have said. It is empty if Time is zero.
	Position string
	// Spared is true if EraseUserBefore has found data of the user that is newer, or may be.
	Spared bool
}

// EraseUserBefore repeats an erasure that a restore, a promotion or an import may have undone. It is EraseUser for the records
// that were sent, and the memberships and annotations that were last set, provably before o.Position. So it spares what the user
// has written after signing up again. before is the erasure's time. Clusters before 0.7.0 refuse the call.
func (c *Client) EraseUserBefore(ctx context.Context, user string, before time.Time, o EraseOptions) (Erased, error) {
	return eraseBefore(user, before, o, func(req *vipkvpb.EraseUserBeforeRequest, op call) (*vipkvpb.EraseUserResponse, error) {
		return callConversations(ctx, c, vipkvpb.ConversationsClient.EraseUserBefore, req, op)
	})
}

// EraseUserBefore is Client.EraseUserBefore for any tenant. It also works while the tenant waits for ConfirmRecovery.
func (a *Admin) EraseUserBefore(ctx context.Context, tenant, user string, before time.Time, o EraseOptions) (Erased, error) {
	return eraseBefore(user, before, o, func(req *vipkvpb.EraseUserBeforeRequest, op call) (*vipkvpb.EraseUserResponse, error) {
		return callRestore(ctx, a, vipkvpb.RestoreClient.EraseTenantUserBefore, &vipkvpb.EraseTenantUserBeforeRequest{Tenant: tenant, Erasure: req}, op)
	})
}

func eraseBefore(
	user string, before time.Time, o EraseOptions, send func(*vipkvpb.EraseUserBeforeRequest, call) (*vipkvpb.EraseUserResponse, error),
) (Erased, error) {
	if before.UnixMilli() <= 0 || before.Year() > 3000 {
		return Erased{}, rpcerr.Invalid("before", "must lie between 1970 and the present")
	}
	logical := min(int64(before.Nanosecond())%int64(time.Millisecond), 1<<proto.TimestampLogicalBits-1)
	ts := uint64(proto.MakeTimestamp(before.UnixMilli(), logical))
	return eraseInSteps(o, func(token []byte) (*vipkvpb.EraseUserResponse, error) {
		return send(&vipkvpb.EraseUserBeforeRequest{User: user, ResumeToken: token, Before: ts, Position: o.Position, TrustTime: o.TrustTime},
			call{name: "erase user", writes: true, extraTime: eraseStepTime})
	})
}

// erasureTime converts a timestamp without loss: its logical part becomes nanoseconds.
func erasureTime(at uint64) time.Time {
	if at == 0 {
		return time.Time{}
	}
	ts := proto.Timestamp(at)
	return time.UnixMilli(ts.Physical()).Add(time.Duration(ts.Logical()))
}
