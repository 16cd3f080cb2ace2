package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Barrier keeps the tenant's keys readable at the timestamp At and at all later timestamps, for instance for a long
// export. It does so by holding back garbage collection: while the barrier exists, replaced and deleted values keep
// their disk space. A barrier does not keep truncated records of streams readable. A barrier is identified by Owner and
// At together. Owner is a name that the caller chooses.
type Barrier struct {
	Owner   string
	At      uint64
	Expires time.Time
}

// SetBarrier sets a barrier at a timestamp, such as one from Begin, for at least ttl from now. Call it again to renew
// the barrier. A barrier can last until 7 days after its timestamp. A tenant may have 16 barriers. If the timestamp is
// too old, the error is a *rpcerr.BelowSafePointError.
func (c *Client) SetBarrier(ctx context.Context, owner string, at uint64, ttl time.Duration) error {
	req := &vipkvpb.SetBarrierRequest{Owner: owner, At: at, TtlMs: ceilMs(ttl)}
	return c.do(ctx, call{name: "set barrier", writes: true, ungated: true, withoutID: req,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			_, err := vipkvpb.NewKVClient(conn).SetBarrier(ctx, req, opts...)
			return err
		}})
}

// ReleaseBarrier removes a barrier, if it exists. The same owner cannot set a barrier at that timestamp again, because
// the cluster could not distinguish the new SetBarrier from a delayed attempt that was sent before the release.
func (c *Client) ReleaseBarrier(ctx context.Context, owner string, at uint64) error {
	req := &vipkvpb.ReleaseBarrierRequest{Owner: owner, At: at}
	return c.do(ctx, call{name: "release barrier", writes: true, ungated: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			_, err := vipkvpb.NewKVClient(conn).ReleaseBarrier(ctx, req, opts...)
			return err
		}})
}

// Barriers returns the tenant's barriers, and its safe point. The safe point is a timestamp: versions that were
// replaced before it may have been garbage collected, so reads before the safe point may be refused.
func (c *Client) Barriers(ctx context.Context) (list []Barrier, safePoint uint64, err error) {
	var res *vipkvpb.BarriersResponse
	err = c.do(ctx, call{name: "list barriers",
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewKVClient(conn).Barriers(ctx, &vipkvpb.BarriersRequest{}, opts...)
			return err
		}})
	for _, b := range res.GetBarriers() {
		list = append(list, Barrier{Owner: b.Owner, At: b.At, Expires: fromMillis(b.ExpiresMs)})
	}
	return list, res.GetSafePoint(), err
}
