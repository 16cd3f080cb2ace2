package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Retention deletes the expired records of streams that keep records for a limited time.
type Retention struct {
	Router *route.Router
	// NowMs is the cluster's time, in milliseconds since 1970.
	NowMs func() int64
	// DefaultKeepMs, if not nil, returns the retention of a tenant's streams that have none of their own; 0: forever.
	DefaultKeepMs func(context.Context, proto.TenantID) (int64, error)
}

// retentionPageStreams is the number of streams listed at a time.
const retentionPageStreams = 1000

// Sweep truncates all streams of a tenant that have expired records, and returns how many it truncated. If truncating
// one stream fails, Sweep continues with the others and returns the first error at the end.
func (r *Retention) Sweep(ctx context.Context, t proto.TenantID) (truncated int, err error) {
	req := &vipkvpb.ListRequest{Limit: retentionPageStreams}
	failed, firstErr := 0, error(nil)
	byDefault := sync.OnceValues(func() (int64, error) { return r.defaultKeepMs(ctx, t) })
	for {
		list, err := mvcc.NewListPlan(t, req)
		if err == nil {
			err = r.Router.Run(ctx, list, route.AllowAll)
		}
		if err != nil {
			return truncated, fmt.Errorf("list streams: %w", err)
		}
		page := list.Response()
		for _, s := range page.Streams {
			req.After = s.Stream
			if s.Head.FloorSeq > s.Head.LastSeq {
				continue // the stream is empty
			}
			keepMs, removed := s.Head.KeepMs, false
			var err error
			if keepMs == 0 && !s.Head.KeepSet {
				keepMs, err = byDefault()
			}
			if err == nil && keepMs != 0 {
				removed, err = r.truncateExpired(ctx, t, s, keepMs)
			}
			if err != nil {
				if failed++; failed == 1 {
					firstErr = err
				}
				if ctx.Err() != nil {
					return truncated, fmt.Errorf("truncate a stream: %w", err)
				}
			}
			if removed {
				truncated++
			}
		}
		if page.More {
			continue
		}
		if failed > 0 {
			return truncated, fmt.Errorf("%d streams could not be truncated; first error: %w",
				failed, firstErr)
		}
		return truncated, nil
	}
}

// defaultKeepMs returns a tenant's default retention, or 0.
func (r *Retention) defaultKeepMs(ctx context.Context, t proto.TenantID) (int64, error) {
	if r.DefaultKeepMs == nil {
		return 0, nil
	}
	return r.DefaultKeepMs(ctx, t)
}

// truncateExpired truncates a stream up to its first record that is at most keepMs old. It returns true if records had
// expired and the truncation completed.
func (r *Retention) truncateExpired(
	ctx context.Context, t proto.TenantID, s *vipkvpb.NamedHead, keepMs int64,
) (bool, error) {
	run := func(p route.Plan) error { return r.Router.Run(ctx, p, route.AllowAll) }
	beforeSeq, err := seek(run, t, s, mvcc.RecordTimeMs, r.NowMs()-keepMs)
	if err != nil || beforeSeq == s.Head.FloorSeq {
		return false, err
	}
	if s.Head.KeepMs == 0 { // a sweep can take long, and the default may have been raised since it began
		if now, err := r.defaultKeepMs(ctx, t); err != nil || now != keepMs {
			return false, err
		}
	}
	req := &vipkvpb.TruncateRequest{Stream: s.Stream, BeforeSeq: beforeSeq}
	p, err := mvcc.NewTruncatePlan(t, req)
	if err == nil {
		p.KeptMs = cmp.Or(s.Head.KeepMs, mvcc.KeptByDefault)
		err = run(p)
	}
	var conflict *rpcerr.StreamConflictError
	if errors.As(err, &conflict) {
		return false, nil // the stream's retention time has changed; the next sweep uses the new one
	}
	return err == nil, err
}
