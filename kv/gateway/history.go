package gateway

import (
	"cmp"
	"context"
	"math"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/memberstate"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// history reads a page of a conversation, without a badge that takes a scan.
func (g *Gateway) history(ctx context.Context, req *vipkvpb.HistoryRequest) (*vipkvpb.HistoryResponse, error) {
	p, err := mvcc.NewHistoryPlan(Principal(ctx).Tenant(), req)
	if err != nil {
		return nil, err
	}
	p.Encoded = encodesAnswer(ctx) && !req.Replies // the count needs the records' numbers
	if err := g.run(ctx, p); err != nil {
		return nil, err
	}
	return p.Response(), nil
}

// filteredHistory is history for a request with the option filter or replies.
func (g *Gateway) filteredHistory(ctx context.Context, req *vipkvpb.HistoryRequest) (*vipkvpb.HistoryResponse, error) {
	if err := g.cfg.ClusterVersion.Require(version.Threads, "a history with a filter or with replies"); err != nil {
		return nil, err
	}
	if _, err := mvcc.NewHistoryPlan(Principal(ctx).Tenant(), req); err != nil { // the limits are lowered below
		return nil, err
	}
	req = gproto.CloneOf(req)
	if req.Replies {
		const room = mvcc.MaxPageBytes - mvcc.BadgeBytesMax - mvcc.ThreadsBytesMax - memberstate.BytesMax
		req.Limit, req.MaxBytes = min(req.Limit, mvcc.RepliesPageMax), min(cmp.Or(req.MaxBytes, room), room)
	}
	if err := g.boundByTimes(ctx, req); err != nil {
		return nil, err
	}
	page, err := g.history(ctx, req)
	if err == nil && req.ChangedAfter == 0 && mvcc.Searches(req.Filter) {
		err = g.conversations(ctx).AddFiltered(ctx, req, page)
	}
	if err == nil && req.Replies {
		err = g.conversations(ctx).AddThreads(ctx, req.Stream, page)
	}
	if err != nil {
		return nil, err
	}
	page.WithFilter = true
	return page, nil
}

// boundByTimes narrows the numbers of a request to the times of its filter. It first checks the membership, so that a stranger
// causes no search.
func (g *Gateway) boundByTimes(ctx context.Context, req *vipkvpb.HistoryRequest) error {
	since, before := req.Filter.GetSinceMs(), req.Filter.GetBeforeMs()
	if since == 0 && before == 0 {
		return nil
	}
	empty, err := g.history(ctx, &vipkvpb.HistoryRequest{Stream: req.Stream, User: req.User, BeforeSeq: 1})
	if err != nil {
		return err
	}
	stream, end := &vipkvpb.NamedHead{Stream: req.Stream, Head: empty.Head}, empty.Head.LastSeq+1
	if since != 0 {
		first, err := g.seek(ctx, stream, mvcc.RecordTimeMs, since)
		if req.AfterSeq = max(req.AfterSeq, first-1); err != nil {
			return err
		}
	}
	if before != 0 {
		if end, err = g.seek(ctx, stream, mvcc.RecordTimeMs, before); err != nil {
			return err
		}
	}
	req.BeforeSeq = min(cmp.Or(req.BeforeSeq, math.MaxUint64), end) // the times of later records are unknown
	return nil
}
