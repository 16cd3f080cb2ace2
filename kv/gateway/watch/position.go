package watch

import (
	"cmp"
	"context"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Position is what a token says of its holder.
type Position struct {
	// At is the oldest timestamp that the holder needs: it reads the changes after it, or the state at it.
	At proto.Timestamp
	// Loading is true during the initial state and during a resync.
	Loading bool
	// Foreign is true if the token is from another tenant or cluster, as it is after a restore.
	Foreign bool
}

// Position decodes a token. Unless target is nil, the token must be one of that target.
func (h *Hub) Position(ctx context.Context, tenant proto.TenantID, target *vipkvpb.WatchTarget, token []byte) (Position, error) {
	d, err := decodeToken(token)
	if err != nil {
		return Position{}, err
	}
	o, err := h.locate(ctx, tenant, cmp.Or(target, &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_KeyPrefix{}}))
	if err == nil && target != nil {
		err = o.header.checkTarget(&d.header)
	}
	return Position{At: cmp.Or(d.cursor.from, d.cursor.to), Loading: d.cursor.from == 0,
		Foreign: o.header.checkOrigin(&d.header) != nil}, err
}

// StartToken returns the token of a watch that begins at the timestamp now, with or without the initial state.
func (h *Hub) StartToken(
	ctx context.Context, tenant proto.TenantID, target *vipkvpb.WatchTarget, now proto.Timestamp, initialState bool,
) ([]byte, error) {
	o, err := h.parse(ctx, tenant, &vipkvpb.ChangesRequest{Target: target})
	if err != nil {
		return nil, err
	}
	if initialState {
		return o.header.token(cursor{to: now}), nil
	}
	return o.header.token(cursor{from: now}), nil
}
