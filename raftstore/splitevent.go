package raftstore

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	clusterevent "github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/raftstore/replica"
)

type splitReasonKey struct{}

// WithSplitReason returns a context whose splits give this reason in their events.
func WithSplitReason(ctx context.Context, reason string) context.Context {
	return context.WithValue(ctx, splitReasonKey{}, reason)
}

// emitSplit reports a split. before is the range's status before it.
func (s *Calls) emitSplit(ctx context.Context, before *replica.Status, right proto.RangeID) {
	reason, given := ctx.Value(splitReasonKey{}).(string)
	switch {
	case given:
	case s.isOversized(before):
		reason = fmt.Sprintf("its %d bytes exceed split-bytes (%d)", s.sizeOf(before), s.splitBytes.Load())
	default:
		reason = "an administrator or the placement driver asked for it"
	}
	s.cfg.Events.Emit(clusterevent.Event{Kind: clusterevent.Split, Range: before.Range},
		"range %d was split off: %s", right, reason)
}
