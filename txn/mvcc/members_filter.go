package mvcc

import (
	"cmp"
	"math"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file selects records by a HistoryFilter. The caller turns the filter's times into sequence numbers.

// The limits of a History with the option replies. With them, HistoryResponse.threads fits into ThreadsBytesMax.
const (
	RepliesPageMax    = 1000
	changedThreadsMax = 400 // the threads with changed replies in one page of changed_after
	ThreadsBytesMax   = 64 << 10
)

func validFilter(f *vipkvpb.HistoryFilter) error {
	switch {
	case f == nil:
		return nil
	case f.SinceMs < 0 || f.BeforeMs < 0:
		return rpcerr.Invalid("filter", "its times must not be negative")
	case len(f.Sender) > MaxUserBytes:
		return rpcerr.TooLarge("filter.sender", len(f.Sender), MaxUserBytes)
	case f.Label != "":
		return label.Check("filter.label", f.Label)
	}
	return nil
}

// Searches reports whether a filter has other conditions than times. f may be nil.
func Searches(f *vipkvpb.HistoryFilter) bool {
	return f.GetLabel() != "" || f.GetSender() != "" || f.GetHideReplies()
}

// selects applies a filter to a record. labels is called only if the record's other fields do not decide. In a sync, a redacted
// record passes for what it may have been.
func selects(f *vipkvpb.HistoryFilter, rec *storedRecord, sync bool, labels func() (sealedLabels, error)) (bool, error) {
	unknown := sync && rec.state == recordRedacted
	if sender, _ := rec.id.parts(); f.GetSender() != "" && string(sender) != f.Sender && !unknown {
		return false, nil
	}
	needsLabel, mayHide := f.GetLabel() != "" && !unknown, f.GetHideReplies() && rec.quiet
	if !needsLabel && !mayHide {
		return true, nil
	}
	has, err := labels()
	return (!needsLabel || has.has(f.Label)) && (!mayHide || has.root() == 0), err
}

// PageLimits returns how many records the page of a History may have, and their greatest total of RecordBytes.
func PageLimits(r *vipkvpb.HistoryRequest) (records, bytes int) {
	return pageLimits(r, defaultReadItems)
}

// RecordBytes returns what a record counts against the limit of a page.
func RecordBytes(rec *vipkvpb.Record) int { return recordBytes(rec) }

func (c *Command) filter(r *internalpb.FilterRequest) error {
	c.run = func(e *eval) (gproto.Message, error) { return e.filter(r) }
	return cmp.Or(validFilter(r.Filter), validPage(r), c.initSearch(r.Search))
}

func (e *eval) filter(r *internalpb.FilterRequest) (*internalpb.FilterResponse, error) {
	s, err := e.newSearch(r.Search)
	if err != nil {
		return nil, err
	}
	e.withSets = r.Annotations
	resp, all := &internalpb.FilterResponse{}, slices.Clone(s.spans)
	limit, bytesLeft := pageLimits(r, defaultReadItems)
	var found []uint64 // in the current piece
	err = s.run(func(v *visited) error {
		ok, err := selects(r.Filter, &v.storedRecord, false, func() (sealedLabels, error) { return s.labels(v) })
		if ok {
			found = append(found, v.seq)
		}
		return err
	}, func() (bool, error) {
		if s.reverse {
			slices.Reverse(found)
		}
		for _, seq := range found {
			rec, err := e.changedRecord(s.keys, seq, foundVersion{})
			if err != nil {
				return false, err
			}
			n := len(resp.Records)
			if bytesLeft -= recordBytes(rec); n == limit || bytesLeft < 0 && (n > 0 || r.Continued) {
				s.spans, resp.Full = within(all, s.from(seq)), true
				return false, nil
			}
			resp.Records = append(resp.Records, rec)
		}
		found = found[:0]
		return len(resp.Records) < limit, nil
	})
	resp.Spans, resp.Work = s.remaining(), s.work
	return resp, err
}

// from returns a record and all that follow it in the direction of the search.
func (s *search) from(seq uint64) seqSpan {
	if s.reverse {
		return seqSpan{0, seq + 1}
	}
	return seqSpan{seq, math.MaxUint64}
}

// changeFilter applies the options filter and replies to the records of a History with changed_after.
type changeFilter struct {
	*search
	req   *vipkvpb.HistoryRequest
	roots map[uint64]bool // of the changed replies
}

// newChangeFilter returns nil if the request has neither option.
func (e *eval) newChangeFilter(s streamKeys, r *vipkvpb.HistoryRequest) *changeFilter {
	if !r.Replies && !Searches(r.Filter) {
		return nil
	}
	return &changeFilter{search: &search{eval: e, keys: s}, req: r, roots: map[uint64]bool{}}
}

// full reports whether the page must end before its next record. c may be nil.
func (c *changeFilter) full() bool {
	return c != nil && (c.work >= SearchWorkMax || len(c.roots) == changedThreadsMax)
}

// selects reports whether a changed record belongs into the page. f is the newest version of the record, or of its summary if only
// its annotations have changed. If a reply has changed, selects gives resp an entry for its thread, which the caller must count.
// c may be nil.
func (c *changeFilter) selects(seq uint64, f foundVersion, resp *vipkvpb.HistoryResponse) (ok bool, err error) {
	if c == nil {
		return true, nil
	}
	v := visited{version: f, key: c.keys.record(seq)}
	if f.kind != kindRecord {
		if v.version, err = c.lookup(v.key, 0); err != nil {
			return false, err
		}
	}
	if v.storedRecord, err = recordOf(&v.version); err != nil {
		return false, err
	}
	labels, err := c.labels(&v)
	if err != nil {
		return false, err
	}
	if root := labels.root(); root != 0 && c.req.Replies && f.kind == kindRecord && !c.roots[root] {
		c.roots[root], resp.Threads = true, append(resp.Threads, &vipkvpb.Thread{Root: root})
	}
	c.work += searchWork(v.version.rest)
	resp.Scanned = c.work
	return selects(c.req.Filter, &v.storedRecord, true, func() (sealedLabels, error) { return labels, nil })
}
