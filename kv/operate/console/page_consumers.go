package console

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (s *source) consumersPart(ctx context.Context, _ query) []widget {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	consumers, err := s.data().Consumers(ctx)
	return []widget{dataWidget(consumersWidget(consumers, nil, true), err)}
}

// consumersWidget lists consumers. With browsable, their cursors and streams are links.
func consumersWidget(consumers []*vipkvpb.Consumer, err error, browsable bool) widget {
	t := &table{Columns: []string{"Cursor", "State", "Follows", ">Lag", ">Records to do", "Processed up to", "Last saved"}, Brief: len(consumers) <= briefRows}
	for _, c := range consumers {
		cursor, state, target := nameCell("key", string(c.Cursor)), consumerState(c), targetCell(c.Target)
		if c.Loading {
			state.Sub = "loads the initial state"
		}
		if !browsable {
			cursor.Link, target.Link = "", ""
		}
		var lag, pending cell
		if c.State != vipkvpb.ConsumerState_CONSUMER_STATE_LOST { // which has no position
			if lag = gauge(float64(c.LagMs), float64(c.HoldMs), func(ms float64) string { return age(int64(ms)) }); c.Records {
				pending = number(float64(c.PendingRecords), whole)
			}
		}
		t.add(cursor, state, target, lag, pending, timeCell(c.PositionMs), timeCell(c.SavedMs))
	}
	return widget{Title: "Durable consumers", Note: "A bar shows the lag against the time for which changes are kept.", Error: failure(err),
		Empty: "There is no consumer. vipkv watch --help says how to start one.", Table: t}
}

// stalledAfter is how long a consumer may go without saving. One that runs saves each minute, also while it is idle.
const stalledAfter = 3 * time.Minute

// consumerState tells the active consumers that make no progress from the others. A consumer of records saves only when
// it has work, so without any it is not known whether its program runs.
func consumerState(c *vipkvpb.Consumer) cell {
	nowMs := c.PositionMs + c.LagMs // by the cluster's clock
	switch {
	case c.State != vipkvpb.ConsumerState_CONSUMER_STATE_ACTIVE:
		return badge(proto.Word(c.State), bad)
	case c.Records && c.PendingRecords == 0:
		return badge("idle", "")
	case min(c.LagMs, nowMs-c.SavedMs) > stalledAfter.Milliseconds():
		return cell{Text: "stalled", Style: "badge", Tone: warn, Sub: "check its program"}
	}
	return badge("active", good)
}

func targetCell(t *vipkvpb.WatchTarget) cell {
	prefix := func(page string, prefix []byte) cell {
		return cell{Text: page + " " + printable(prefix) + "…", Style: "key", Link: link(page, "prefix", escapeName(string(prefix)))}
	}
	switch k := t.GetKind().(type) {
	case *vipkvpb.WatchTarget_Stream:
		return nameCell("stream", string(k.Stream))
	case *vipkvpb.WatchTarget_StreamPrefix:
		return prefix("streams", k.StreamPrefix)
	case *vipkvpb.WatchTarget_KeyPrefix:
		return prefix("keys", k.KeyPrefix)
	case *vipkvpb.WatchTarget_Keys:
		return keyCell("keys " + printable(k.Keys.GetStart()) + "… to " + printable(k.Keys.GetEnd()) + "…")
	}
	return cell{}
}
