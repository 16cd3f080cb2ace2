package source

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file divides a full backup into spans, which different leaders read at the same time. The ranges only suggest the borders.
// A span is an interval of names, so later splits and merges cannot make it miss or repeat a row.

// sectionSpansMax keeps the spans of the four sections with rows within frame.SpansMax.
const sectionSpansMax = frame.SpansMax / 4

// divide answers ReadBackupRequest.divide.
func (s *Service) divide(ctx context.Context, r *reading) error {
	if r.resp.NextAddress = s.addressFor(ctx, r); !s.cfg.ClusterVersion.Open(version.Guarantees) {
		return nil
	}
	ranges, err := s.cfg.Ranges(ctx, r.Tenant)
	if err != nil {
		return err
	}
	plain, streams := bordersIn(ranges, keys.SpacePlain), bordersIn(ranges, keys.SpaceStreams)
	if len(plain)+len(streams) == 0 {
		return nil
	}
	cursors := slices.Concat(cut(frame.Keys, plain), cut(frame.Heads, streams), cut(frame.Records, streams), cut(frame.Members, streams))
	division := rand.Uint64()
	for i, c := range cursors {
		c.Span.Division, c.Span.Number, c.Span.Count, r.cursor = division, uint32(i), uint32(len(cursors)), c
		sealed, err := s.encodeCursor(r)
		if err != nil {
			return err
		}
		r.resp.Spans = append(r.resp.Spans, &vipkvpb.BackupSpan{Section: c.Section, Cursor: sealed, Address: s.addressFor(ctx, r)})
	}
	return nil
}

// bordersIn returns the ascending names of the plain keys or streams at which spans begin. A stream is never divided.
func bordersIn(ranges spans.Ranges, space keys.Space) (names [][]byte) {
	var starts [][]byte
	if len(ranges) > sectionSpansMax {
		starts = ranges.Borders(sectionSpansMax)
	} else {
		for _, r := range ranges[1:] {
			starts = append(starts, r.Start)
		}
	}
	for _, start := range starts {
		routing := keys.Routing(start)
		if name, _ := mvcc.NameAt(routing); routing[0] == byte(space) && len(name) > 0 {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, bytes.Compare)
	return slices.CompactFunc(names, bytes.Equal)
}

// cut returns the first cursors of the spans that cover a section.
func cut(section vipkvpb.BackupSection, borders [][]byte) (cursors []*internalpb.BackupCursor) {
	var start []byte
	for _, end := range append(slices.Clip(borders), nil) {
		span := &internalpb.CursorSpan{Start: start, End: end}
		cursors, start = append(cursors, &internalpb.BackupCursor{Section: section, Frames: frame.NewCounts(), Span: span}), end
	}
	return cursors
}

// addressFor returns the address of the leader that has the rows at r.cursor. If that node seals them too, no other sees them in clear.
func (s *Service) addressFor(ctx context.Context, r *reading) string {
	c := r.cursor
	key, _ := mvcc.RoundSpan(r.Tenant, &internalpb.RoundRequest{Streams: c.Section != frame.Keys, Start: c.Span.GetStart()})
	if len(c.ResumeKey) > 0 {
		key = keys.FromRouting(r.Tenant, c.ResumeKey)
	}
	return s.cfg.LeaderAddress(ctx, key)
}

// enterSpans checks what a request says about spans, and applies it to r, which has the request's cursor.
func (s *Service) enterSpans(r *reading, req *vipkvpb.ReadBackupRequest) error {
	span, joins := r.cursor.Span, len(req.EndedSpans) > 0
	switch {
	case req.Divide && (r.From != 0 || len(req.Cursor) > 0 || joins):
		return rpcerr.Invalid("divide", "cannot be combined with from, cursor or ended_spans")
	case joins && (len(req.Cursor) > 0 || req.Section != 0):
		return rpcerr.Invalid("ended_spans", "cannot be combined with cursor or section")
	case joins:
		return s.joinSpans(r, req.EndedSpans)
	case span != nil && (span.Ended || req.Section != 0):
		return rpcerr.Invalid("cursor", "is of a span that has ended, or is combined with section")
	}
	r.Start, r.End = span.GetStart(), span.GetEnd()
	return nil
}

// joinSpans moves r to the description. That proves to a restore that no frame is missing, so each span must have ended.
func (s *Service) joinSpans(r *reading, ended [][]byte) error {
	total, division := frame.NewCounts(), uint64(0)
	for i, sealed := range ended {
		if err := s.decodeCursor(r, sealed); err != nil {
			return err
		}
		span, counts := r.cursor.Span, frame.Counts(r.cursor.Frames)
		if !span.GetEnded() || int(span.Number) != i || int(span.Count) != len(ended) || i > 0 && span.Division != division {
			return rpcerr.Invalid("ended_spans", "must have the last cursor of each span, in their order")
		}
		total, division, r.spanFrames = total.Plus(counts), span.Division, append(r.spanFrames, counts.Of(r.cursor.Section))
	}
	r.cursor = &internalpb.BackupCursor{Section: frame.Description, Frames: total}
	return nil
}
