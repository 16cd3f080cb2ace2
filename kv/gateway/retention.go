package gateway

import (
	"context"
	"errors"
	"fmt"
	"sort"

	"github.com/vipkv/vipkv/kv/route"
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
}

// retentionPageStreams is the number of streams listed at a time.
const retentionPageStreams = 1000

// Sweep truncates all streams of a tenant that have expired records, and returns how many it truncated. If truncating
// one stream fails, Sweep continues with the others and returns the first error at the end.
func (r *Retention) Sweep(ctx context.Context, t proto.TenantID) (truncated int, err error) {
	req := &vipkvpb.ListRequest{Limit: retentionPageStreams}
	failed, firstErr := 0, error(nil)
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
			if s.Head.KeepMs == 0 || s.Head.FloorSeq > s.Head.LastSeq {
				continue // the stream keeps its records forever, or is empty
			}
			removed, err := r.truncateExpired(ctx, t, s)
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

// truncateExpired truncates a stream up to its first unexpired record. It finds that record by binary search, starting
// at the stream's floor (its first readable sequence number). It returns true if records had expired and the truncation
// completed.
func (r *Retention) truncateExpired(
	ctx context.Context, t proto.TenantID, s *vipkvpb.NamedHead,
) (bool, error) {
	cutoffMs := r.NowMs() - s.Head.KeepMs
	var readErr error
	unexpired := func(i int) bool {
		if readErr != nil {
			return true
		}
		ms, err := r.appendedMs(ctx, t, s.Stream, s.Head.FloorSeq+uint64(i))
		readErr = err
		return ms >= cutoffMs
	}
	if unexpired(0) {
		return false, readErr
	}
	n := sort.Search(int(s.Head.LastSeq-s.Head.FloorSeq)+1, unexpired)
	if readErr != nil {
		return false, readErr
	}
	beforeSeq := s.Head.FloorSeq + uint64(n)
	req := &vipkvpb.TruncateRequest{Stream: s.Stream, BeforeSeq: beforeSeq}
	p, err := mvcc.NewTruncatePlan(t, req)
	if err == nil {
		p.KeptMs = s.Head.KeepMs
		err = r.Router.Run(ctx, p, route.AllowAll)
	}
	var conflict *rpcerr.StreamConflictError
	if errors.As(err, &conflict) {
		return false, nil // the stream's retention time has changed; the next sweep uses the new one
	}
	return err == nil, err
}

// appendedMs returns the time at which a record was appended, in milliseconds since 1970, or 0 if the record is gone.
func (r *Retention) appendedMs(
	ctx context.Context, t proto.TenantID, stream []byte, seq uint64,
) (int64, error) {
	p, err := mvcc.NewReadPlan(t, &vipkvpb.ReadRequest{
		Stream: stream, BeforeSeq: seq + 1, Reverse: true, Limit: 1, MaxBytes: 1,
	})
	if err == nil {
		err = r.Router.Run(ctx, p, route.AllowAll)
	}
	if err != nil || len(p.Response().Records) == 0 {
		return 0, err
	}
	rec := p.Response().Records[0]
	at := rec.Version
	if rec.AppendedVersion != 0 { // Version is the time of a later Replace or Redact
		at = rec.AppendedVersion
	}
	return proto.Timestamp(at).Physical(), nil
}
