package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A root and its replies may lie in different ranges, so a stored count could not change together with a reply. Counts are therefore
// taken from the replies themselves (threads_count.go), and are right after any recall, erasure, truncation or restore. The rows
// of this file spare that count the records in between: each says where the replies to a block of records may lie (I18). A row may
// say too much, so it only ever grows, and it is too coarse to tell which record replies to which.

const (
	rowReplies = 't' // the spans with the replies to a block; the block's first number follows (gate version.Threads)

	replyBlockRecords = 256 // the roots that share a row
	replyStepRecords  = 32  // the bounds of its spans are multiples of this
	replySpansMax     = 64  // beyond this, the two closest spans become one
)

// reply is a record that has the label of a thread.
type reply struct{ seq, root uint64 }

func blockOf(root uint64) uint64 { return root - root%replyBlockRecords }

func (s streamKeys) replies(block uint64) []byte { return s.row(rowReplies, encodeSeq(block)...) }

// repliesAmong returns the replies among records that are numbered from first on.
func repliesAmong(records []*vipkvpb.Record, first uint64) (list []reply) {
	for i, rec := range records {
		if root := label.RootOf(rec.GetLabels().GetItems()); root != 0 {
			list = append(list, reply{first + uint64(i), root})
		}
	}
	return list
}

// appendReplySpans appends the payload of a row: for each span, the steps since the end of the previous one, and its own steps.
func appendReplySpans(b []byte, block uint64, spans []seqSpan) []byte {
	at := block
	for _, s := range spans {
		b = binary.AppendUvarint(binary.AppendUvarint(b, (s.lo-at)/replyStepRecords), (s.hi-s.lo)/replyStepRecords)
		at = s.hi
	}
	return b
}

// parseReplySpans is the inverse of appendReplySpans.
func parseReplySpans(block uint64, payload []byte) (spans []seqSpan, err error) {
	for at, b := block, payload; len(b) > 0; {
		var bounds [2]uint64
		for i := range bounds {
			steps, n := binary.Uvarint(b)
			if n <= 0 || steps > (math.MaxUint64-at)/replyStepRecords {
				return nil, errMalformed("places of replies", payload)
			}
			at, b = at+steps*replyStepRecords, b[n:]
			bounds[i] = at
		}
		spans = append(spans, seqSpan{bounds[0], bounds[1]})
	}
	return spans, nil
}

// unite sorts spans, and joins those that overlap or touch. It reuses their memory.
func unite(spans []seqSpan) []seqSpan {
	slices.SortFunc(spans, func(a, b seqSpan) int { return cmp.Compare(a.lo, b.lo) })
	joined := spans[:0]
	for _, s := range spans {
		if n := len(joined); n > 0 && s.lo <= joined[n-1].hi {
			joined[n-1].hi = max(joined[n-1].hi, s.hi)
		} else {
			joined = append(joined, s)
		}
	}
	return joined
}

// coarsen fills the smallest gaps between united spans, until replySpansMax are left.
func coarsen(spans []seqSpan) []seqSpan {
	if len(spans) <= replySpansMax {
		return spans
	}
	gaps := make([]int, len(spans)-1) // each is the index of the span before it
	for i := range gaps {
		gaps[i] = i
	}
	slices.SortStableFunc(gaps, func(a, b int) int { return cmp.Compare(spans[a+1].lo-spans[a].hi, spans[b+1].lo-spans[b].hi) })
	for _, i := range gaps[:len(spans)-replySpansMax] {
		spans[i].hi = spans[i+1].lo
	}
	return unite(spans)
}

// noteReplies adds replies to the rows of their roots. A command may call it only once for a stream.
func (e *eval) noteReplies(s streamKeys, list []reply) error {
	slices.SortFunc(list, func(a, b reply) int { return cmp.Compare(a.root, b.root) })
	for len(list) > 0 {
		block := blockOf(list[0].root)
		key := s.replies(block)
		stored, version, size, err := e.row(key)
		if err != nil {
			return err
		}
		spans, err := parseReplySpans(block, stored)
		if err != nil {
			return err
		}
		for ; len(list) > 0 && blockOf(list[0].root) == block; list = list[1:] {
			lo := list[0].seq - list[0].seq%replyStepRecords
			spans = append(spans, seqSpan{lo, lo + replyStepRecords})
		}
		if payload := appendReplySpans(nil, block, coarsen(unite(spans))); !bytes.Equal(payload, stored) {
			if err := e.replaceRow(key, version, size, payload); err != nil {
				return err
			}
		}
	}
	return nil
}

// admitReplies fails if one of the records, which are numbered from first on, replies to a record that does not precede it.
// Otherwise it notes the replies whose roots can be read.
func (a *appender) admitReplies(records []*vipkvpb.Record, first uint64) error {
	list := repliesAmong(records, first)
	if i := slices.IndexFunc(list, func(r reply) bool { return r.root >= r.seq }); i >= 0 {
		return a.conflict(fmt.Sprintf("there is no record %d to reply to", list[i].root))
	}
	return a.noteReplies(a.keys, slices.DeleteFunc(list, func(r reply) bool { return r.root < a.h.floor }))
}

// placesOfReplies returns the spans in which replies to the ascending roots may lie. h is the stream's head.
func (e *eval) placesOfReplies(s streamKeys, h *headRow, roots []uint64) (places []seqSpan, err error) {
	if roots[0] < h.floor { // its row may be gone
		return []seqSpan{{h.floor, h.last + 1}}, nil
	}
	for i, root := range roots {
		block := blockOf(root)
		if i > 0 && blockOf(roots[i-1]) == block {
			continue
		}
		stored, _, _, err := e.row(s.replies(block))
		if err != nil {
			return nil, err
		}
		spans, err := parseReplySpans(block, stored)
		if err != nil {
			return nil, err
		}
		places = append(places, within(spans, seqSpan{root + 1, h.last + 1})...)
	}
	return unite(places), nil
}

// dropReplyRows deletes the rows of the blocks that lie wholly below a sequence number.
func (e *eval) dropReplyRows(s streamKeys, below uint64) error {
	if blockOf(below) == 0 {
		return nil
	}
	lower, upper := keys.DataSpan(s.replies(0), s.replies(blockOf(below)))
	var rows []versionRef
	err := e.each(lower, upper, func(k, v []byte) error {
		if e.delta -= int64(len(k) + len(v)); len(rows) < rangeDeleteMin {
			rows = append(rows, versionRef{key: bytes.Clone(k)})
		}
		return nil
	})
	if len(rows) == rangeDeleteMin {
		e.batch.DeleteRange(lower, upper)
		return err
	}
	for _, row := range rows {
		e.batch.Delete(row.key)
	}
	return err
}

// RepliesOfLoad returns the replies among the records of a valid request, for a LoadRepliesRequest.
func RepliesOfLoad(r *vipkvpb.LoadRequest) (streams []*internalpb.LoadedReplies) {
	for _, s := range r.Streams {
		if len(s.Records) == 0 {
			continue
		}
		if list := repliesAmong(s.Records, s.Records[0].Seq); len(list) > 0 {
			loaded := &internalpb.LoadedReplies{Stream: s.Name}
			for _, reply := range list {
				loaded.Seqs, loaded.Roots = append(loaded.Seqs, reply.seq), append(loaded.Roots, reply.root)
			}
			streams = append(streams, loaded)
		}
	}
	return streams
}

func (c *Command) loadReplies(r *internalpb.LoadRepliesRequest) error {
	if len(r.Streams) == 0 {
		return rpcerr.Invalid("streams", "must not be empty")
	}
	c.Kind, c.OneRange, c.AddsData = KindWrite, true, true
	lists := make([][]reply, len(r.Streams))
	for i, s := range r.Streams {
		if err := validStream(s.GetStream()); err != nil {
			return err
		} else if len(s.Seqs) != len(s.Roots) || i > 0 && bytes.Compare(r.Streams[i-1].Stream, s.Stream) >= 0 {
			return rpcerr.Invalid("streams", "must be ordered by name, and have a root for each reply")
		}
		for j, seq := range s.Seqs {
			if s.Roots[j] >= seq || seq > math.MaxInt64 {
				return rpcerr.Invalid("streams.roots", "each must precede its reply")
			}
			lists[i] = append(lists[i], reply{seq, s.Roots[j]})
		}
		c.Spans = append(c.Spans, pointSpan(c.headKey(s.Stream), true))
		c.Price += min(len(s.Seqs), replySpansMax) * (len(s.Stream) + versionOverhead)
	}
	c.run = func(e *eval) (gproto.Message, error) {
		for i, loaded := range r.Streams {
			s := streamKeys{keys.StreamPrefix(e.Tenant, loaded.Stream)}
			if err := e.checkTailInRange(s); err != nil {
				return nil, err
			}
			if err := e.noteReplies(s, slices.Clone(lists[i])); err != nil {
				return nil, err
			}
		}
		return &internalpb.Empty{}, nil
	}
	return nil
}
