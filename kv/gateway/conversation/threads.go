package conversation

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/label"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The budgets of one History, in the units of HistoryResponse.scanned. A search also ends after searchCommandsMax commands, because
// its records may lie in any number of ranges.
const (
	filterWorkMax     = 100_000
	repliesWorkMax    = 200_000
	searchCommandsMax = 128
)

// budget is what is left for the commands of a search.
type budget struct{ work, commands int }

// spend pays for a command, and reports whether another one may follow.
func (b *budget) spend(work uint32) bool {
	b.work, b.commands = b.work-int(work), b.commands-1
	return b.work >= mvcc.SearchWorkMax && b.commands > 0
}

// firstVisible returns the first record that the member of a page may see.
func firstVisible(page *vipkvpb.HistoryResponse) uint64 {
	return max(page.Member.FirstSeq, page.Head.FloorSeq)
}

// AddFiltered finds the records for a page that has only its head and member (see mvcc.HistoryPlan).
func (s *Service) AddFiltered(ctx context.Context, req *vipkvpb.HistoryRequest, page *vipkvpb.HistoryResponse) error {
	root := label.Root(req.Filter.Label)
	want := &internalpb.SeqSpan{Lo: max(min(max(req.AfterSeq, root), page.Head.LastSeq)+1, firstVisible(page)),
		Hi: min(cmp.Or(req.BeforeSeq, math.MaxUint64), page.Head.LastSeq+1)}
	if want.Lo >= want.Hi {
		return nil
	}
	search := &internalpb.RecordSearch{Stream: req.Stream, Spans: []*internalpb.SeqSpan{want}, Reverse: req.Reverse}
	if root != 0 {
		search.NarrowTo = []uint64{root}
	}
	limit, bytesLeft := mvcc.PageLimits(req)
	bytesLeft = max(1, bytesLeft-page.Annotation.SizeVT())
	for left := (budget{filterWorkMax, searchCommandsMax}); ; {
		part, err := send[*internalpb.FilterResponse](ctx, s, &internalpb.FilterRequest{Search: search, Filter: req.Filter,
			Limit: uint32(limit - len(page.Records)), MaxBytes: uint32(bytesLeft), Continued: len(page.Records) > 0,
			Annotations: req.Annotations && page.Head.Annotated})
		if err != nil {
			return err
		}
		page.Records, page.Scanned = append(page.Records, part.Records...), page.Scanned+part.Work
		for _, rec := range part.Records {
			bytesLeft -= mvcc.RecordBytes(rec)
		}
		if len(part.Spans) == 0 {
			return nil
		}
		if !left.spend(part.Work) || part.Full || len(page.Records) == limit || bytesLeft <= 0 {
			if page.More, page.ResumeSeq = true, part.Spans[0].Lo-1; req.Reverse {
				page.ResumeSeq = part.Spans[len(part.Spans)-1].Hi
			}
			return nil
		}
		search = &internalpb.RecordSearch{Stream: req.Stream, Spans: part.Spans, Reverse: req.Reverse}
	}
}

// AddThreads counts the replies to the records of a page, and those in the threads that the page names already.
func (s *Service) AddThreads(ctx context.Context, stream []byte, page *vipkvpb.HistoryResponse) error {
	var roots []uint64
	for _, t := range page.Threads {
		if t.Root >= firstVisible(page) {
			roots = append(roots, t.Root)
		}
	}
	for _, rec := range page.Records {
		roots = append(roots, rec.Seq)
	}
	slices.Sort(roots)
	if roots, page.Threads = slices.Compact(roots), nil; len(roots) == 0 {
		return nil
	}
	threads := make([]vipkvpb.Thread, len(roots))
	search := &internalpb.RecordSearch{Stream: stream, Reverse: true, NarrowTo: roots,
		Spans: []*internalpb.SeqSpan{{Lo: roots[0], Hi: math.MaxInt64}}}
	for left, more := (budget{repliesWorkMax, searchCommandsMax}), true; more; {
		part, err := send[*internalpb.RepliesResponse](ctx, s, &internalpb.RepliesRequest{Search: search, Roots: roots})
		if err != nil {
			return err
		}
		for _, t := range part.Threads {
			if i, ok := slices.BinarySearch(roots, t.Root); ok {
				mvcc.AddReplies(&threads[i], t)
			}
		}
		page.Scanned += part.Work
		search = &internalpb.RecordSearch{Stream: stream, Reverse: true, Spans: part.Spans}
		more = left.spend(part.Work) && len(part.Spans) > 0
	}
	for i := range threads {
		t := &threads[i]
		t.Root, t.AtLeast = roots[i], len(search.Spans) > 0 && roots[i]+1 < search.Spans[len(search.Spans)-1].Hi
		if t.Version != 0 || t.AtLeast {
			page.Threads = append(page.Threads, t)
		}
	}
	return nil
}

// LoadReplies tells streams of a tenant that is being restored where their replies lie (mvcc.RepliesOfLoad). It can be repeated.
func (s *Service) LoadReplies(ctx context.Context, streams []*internalpb.LoadedReplies) error {
	if len(streams) == 0 {
		return nil
	}
	tail := func(r *internalpb.LoadedReplies) []byte { return keys.StreamHead(s.Tenant, r.Stream) }
	return coordinator.PerRange(ctx, s.Router, streams, tail, func(inRange []*internalpb.LoadedReplies) error {
		byName := func(a, b *internalpb.LoadedReplies) int { return slices.Compare(a.Stream, b.Stream) }
		for part := range slices.Chunk(slices.SortedFunc(slices.Values(inRange), byName), mvcc.BatchStreamsMax) {
			if _, err := send[*internalpb.Empty](ctx, s, &internalpb.LoadRepliesRequest{Streams: part}); err != nil {
				return err
			}
		}
		return nil
	})
}
