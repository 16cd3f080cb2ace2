package gateway

import (
	"cmp"
	"context"

	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// SetState implements vipkvpb.ConversationsServer.
func (c *Conversations) SetState(ctx context.Context, req *vipkvpb.SetStateRequest) (*vipkvpb.SetStateResponse, error) {
	ref := recordRef{stream: req.Stream, epoch: req.ExpectEpoch, id: req.RequestId}
	names := func(seq uint64) {
		if seq < allRead {
			ref.seq = max(ref.seq, seq)
		}
	}
	names(req.GetUnreadFrom())
	for _, r := range req.Hide {
		names(r.GetFirst())
		names(r.GetLast())
	}
	if err := c.beginState(ctx, &req.User, ref); err != nil {
		return nil, err
	}
	return execute[*vipkvpb.SetStateResponse](ctx, c.Gateway, req)
}

// MarkThreadRead implements vipkvpb.ConversationsServer.
func (c *Conversations) MarkThreadRead(ctx context.Context, req *vipkvpb.MarkThreadReadRequest) (*vipkvpb.MarkThreadReadResponse, error) {
	ref := recordRef{stream: req.Stream, seq: req.Root, epoch: req.ExpectEpoch, id: req.RequestId}
	if req.Seq < allRead {
		ref.seq = max(ref.seq, req.Seq)
	}
	if err := c.beginState(ctx, &req.User, ref); err != nil {
		return nil, err
	}
	return execute[*vipkvpb.MarkThreadReadResponse](ctx, c.Gateway, req)
}

// beginState is begin for a write to a user's private state. ref is the newest record that the write names.
func (c *Conversations) beginState(ctx context.Context, user *string, ref recordRef) error {
	err := cmp.Or(c.Gateway.cfg.ClusterVersion.Require(version.Threads, "a member's private state"), c.begin(ctx, user))
	if ref.member = *user; err != nil || *user == "" { // the command refuses an empty user
		return err
	}
	return c.Gateway.checkRef(ctx, ref)
}
