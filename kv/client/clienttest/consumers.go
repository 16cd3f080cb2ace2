package clienttest

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	vipkv "github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// RegisterConsumer only lists the consumer, because the fake keeps all changes anyway.
func (n *watchServer) RegisterConsumer(ctx context.Context, r *vipkvpb.RegisterConsumerRequest) (*vipkvpb.RegisterConsumerResponse, error) {
	res := &vipkvpb.RegisterConsumerResponse{HoldMs: holdMs(r), RenewMs: (5 * time.Minute).Milliseconds()}
	return res, n.asTenant(ctx, func(s *store, t *tenant) error {
		if len(r.Cursor) == 0 {
			return rpcerr.Invalid("cursor", "is required")
		}
		if !r.Records {
			p, err := t.startOf(s, r.Target, r.Position, r.InitialState)
			if err != nil {
				return err
			}
			if len(r.Position) == 0 {
				res.Start = p.token()
			}
		}
		t.consumers[string(r.Cursor)] = r
		return nil
	})
}

func holdMs(r *vipkvpb.RegisterConsumerRequest) int64 {
	if r.Records {
		return 0
	}
	return cmp.Or(r.HoldMs, (24 * time.Hour).Milliseconds())
}

func (n *watchServer) ListConsumers(ctx context.Context, _ *vipkvpb.ListConsumersRequest) (*vipkvpb.ListConsumersResponse, error) {
	res := &vipkvpb.ListConsumersResponse{}
	return res, n.asTenant(ctx, func(s *store, t *tenant) error {
		for _, cursor := range slices.Sorted(maps.Keys(t.consumers)) {
			if item := t.keys[cursor]; item != nil {
				res.Consumers = append(res.Consumers, t.describeConsumer(s, t.consumers[cursor], item))
			}
		}
		res.Consumers = holderOf(ctx).Policy().HideConsumers(res.Consumers)
		return nil
	})
}

func (t *tenant) describeConsumer(s *store, r *vipkvpb.RegisterConsumerRequest, cursor *vipkvpb.Item) *vipkvpb.Consumer {
	c := &vipkvpb.Consumer{Cursor: r.Cursor, Target: r.Target, Records: r.Records, HoldMs: holdMs(r),
		State: vipkvpb.ConsumerState_CONSUMER_STATE_ACTIVE, SavedMs: vipkv.Timestamp(cursor.Version).Physical()}
	var lost bool
	if r.Records {
		number, _, _ := strings.Cut(string(cursor.Value), "/")
		after, err := strconv.ParseUint(number, 10, 63)
		st := t.streams[string(r.Target.GetStream())]
		h := st.head()
		if lost = err != nil || after > 0 && after+1 < h.FloorSeq; !lost && max(after, h.FloorSeq-1) < h.LastSeq {
			next := st.records[max(after, h.FloorSeq-1)]
			c.PositionMs, c.PendingRecords = vipkv.Timestamp(appendedAt(next)).Physical(), h.LastSeq-next.Seq+1
		}
	} else {
		p, err := t.startOf(s, r.Target, cursor.Value, false)
		lost, c.PositionMs, c.Loading = err != nil, vipkv.Timestamp(p.At).Physical(), p.Loading
	}
	if lost {
		c.State, c.PositionMs = vipkvpb.ConsumerState_CONSUMER_STATE_LOST, c.SavedMs
	}
	if c.PositionMs != 0 {
		c.LagMs = max(s.nowMs()-c.PositionMs, 0)
	}
	return c
}
