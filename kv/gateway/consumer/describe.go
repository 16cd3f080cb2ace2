package consumer

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The states of a consumer.
const (
	active  = vipkvpb.ConsumerState_CONSUMER_STATE_ACTIVE
	expired = vipkvpb.ConsumerState_CONSUMER_STATE_EXPIRED
	yielded = vipkvpb.ConsumerState_CONSUMER_STATE_YIELDED
	lost    = vipkvpb.ConsumerState_CONSUMER_STATE_LOST
)

// describe reads the cursor of a hold. c is nil if the cursor does not exist. needs is the timestamp that the hold should
// have, or 0 if the consumer needs no history.
func (r *Registry) describe(
	ctx context.Context, t proto.TenantID, h *internalpb.ConsumerHold,
) (c *vipkvpb.Consumer, needs proto.Timestamp, err error) {
	cursor, err := coordinator.Execute[*vipkvpb.GetResponse](ctx, r.cfg.Router.Send, t, &vipkvpb.GetRequest{Key: h.Name})
	if err != nil || !cursor.Found {
		return nil, 0, err
	}
	info, saved := infoOf(h), proto.Timestamp(cursor.Version)
	c = &vipkvpb.Consumer{Cursor: h.Name, Target: info.Target, Records: info.Records, State: active, SavedMs: saved.Physical()}
	if info.Records {
		err = r.describeRecords(ctx, t, c, cursor.Value)
	} else {
		needs, err = r.describeChanges(ctx, t, c, h, cursor)
	}
	if c.State == lost {
		c.PositionMs = c.SavedMs
	}
	if c.PositionMs != 0 {
		c.LagMs = max(r.cfg.NowMs()-c.PositionMs, 0)
	}
	return c, needs, err
}

func (r *Registry) describeChanges(
	ctx context.Context, t proto.TenantID, c *vipkvpb.Consumer, h *internalpb.ConsumerHold, cursor *vipkvpb.GetResponse,
) (needs proto.Timestamp, err error) {
	p, err := r.cfg.Hub.Position(ctx, t, nil, cursor.Value)
	_, malformed := errors.AsType[*rpcerr.InvalidArgumentError](err)
	c.HoldMs, c.PositionMs, c.Loading = h.KeepMs, p.At.Physical(), p.Loading
	switch {
	case err != nil && !malformed:
		return 0, err
	case malformed || p.Foreign || uint64(p.At) > cursor.Version:
		c.State, c.Loading = lost, false
		return 0, nil
	case h.Yielded && uint64(p.At) <= h.At:
		c.State = yielded
	case c.PositionMs+h.KeepMs <= r.cfg.NowMs(), uint64(p.At) < h.HeldFrom: // or it has registered too late
		c.State = expired
	}
	return p.At, nil
}

// describeRecords finds the first record after the cursor.
func (r *Registry) describeRecords(ctx context.Context, t proto.TenantID, c *vipkvpb.Consumer, cursor []byte) error {
	number, _, found := strings.Cut(string(cursor), "/")
	after, err := strconv.ParseUint(number, 10, 63)
	if err != nil || !found {
		c.State = lost
		return nil
	}
	if c.Target == nil { // the stream's name was too long to be stored
		return nil
	}
	plan, err := mvcc.NewReadPlan(t, &vipkvpb.ReadRequest{Stream: c.Target.GetStream(), AfterSeq: after, Limit: 1})
	if err != nil {
		return err
	}
	err = r.cfg.Router.Run(ctx, plan, route.AllowAll)
	if _, truncated := errors.AsType[*rpcerr.BelowFloorError](err); truncated {
		c.State = lost
		return nil
	}
	if page := plan.Response(); err == nil && len(page.GetRecords()) > 0 {
		next := page.Records[0]
		c.PositionMs = proto.Timestamp(cmp.Or(next.AppendedVersion, next.Version)).Physical()
		c.PendingRecords = page.Head.GetLastSeq() - next.Seq + 1
	}
	return err
}
