package mvcc

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file reads through spans of records, a bounded part with each command. Filters and the counts of replies use it.

const (
	// SearchWorkMax is the work of one command, in the units of HistoryResponse.scanned. It may be exceeded by one record.
	SearchWorkMax = 20_000

	// An engine steps forwards several times faster than backwards. So a reverse search reads forwards through pieces, which grow
	// from the first size to the second.
	searchPieceMin, searchPieceMax = 64, 2048
)

// within returns the parts of ascending spans that lie in bounds.
func within(spans []seqSpan, bounds seqSpan) (parts []seqSpan) {
	for _, s := range spans {
		if s = (seqSpan{max(s.lo, bounds.lo), min(s.hi, bounds.hi)}); !s.empty() {
			parts = append(parts, s)
		}
	}
	return parts
}

// initSearch makes the command a step of a search.
func (c *Command) initSearch(r *internalpb.RecordSearch) error {
	if err := validStream(r.GetStream()); err != nil {
		return err
	}
	for i, s := range r.Spans {
		if s.GetLo() == 0 || s.Lo >= s.Hi || s.Hi > math.MaxInt64 || i > 0 && r.Spans[i-1].Hi > s.Lo {
			return rpcerr.Invalid("search.spans", "must be ascending, and each must have records")
		}
	}
	if len(r.Spans) == 0 || !slices.IsSorted(r.NarrowTo) {
		return rpcerr.Invalid("search", "needs spans, and its roots must be ascending")
	}
	c.initRead(KindLatest, c.headKey(r.Stream)) // which an edit latches in any range
	if len(r.NarrowTo) == 0 {
		c.Route.Key = keys.StreamRecord(c.Tenant, r.Stream, nextOfSearch(r))
	}
	return nil
}

func nextOfSearch(r *internalpb.RecordSearch) uint64 {
	if r.Reverse {
		return r.Spans[len(r.Spans)-1].Hi - 1
	}
	return r.Spans[0].Lo
}

// search is one command's part of a RecordSearch.
type search struct {
	*eval
	keys    streamKeys
	spans   []seqSpan // ascending: the records that remain
	reverse bool
	work    uint32
	plain   []byte // room for one opened envelope
}

// newSearch checks that the command has reached the right range, and narrows the spans if that is asked for.
func (e *eval) newSearch(r *internalpb.RecordSearch) (*search, error) {
	s := &search{eval: e, keys: streamKeys{keys.StreamPrefix(e.Tenant, r.Stream)}, reverse: r.Reverse}
	for _, span := range r.Spans {
		s.spans = append(s.spans, seqSpan{span.Lo, span.Hi})
	}
	if len(r.NarrowTo) == 0 {
		return s, e.checkInRange(s.keys.record(nextOfSearch(r)))
	}
	h, err := e.readHead(s.keys)
	if err != nil {
		return nil, err
	}
	places, err := e.placesOfReplies(s.keys, &h, r.NarrowTo)
	var narrowed []seqSpan
	for _, span := range s.spans {
		narrowed = append(narrowed, within(places, span)...)
	}
	s.spans = narrowed
	return s, err
}

// remaining returns the spans for the next command.
func (s *search) remaining() (spans []*internalpb.SeqSpan) {
	for _, span := range s.spans {
		spans = append(spans, &internalpb.SeqSpan{Lo: span.lo, Hi: span.hi})
	}
	return spans
}

// visited is the newest version of a record. Its slices are valid only during the visit.
type visited struct {
	storedRecord
	version foundVersion
	key     []byte // replicated
}

// labels opens the labels of a record. They are valid until the next call.
func (s *search) labels(v *visited) (sealedLabels, error) {
	if !v.labelled {
		return nil, nil
	}
	s.plain = slices.Grow(s.plain[:0], len(v.envelope))
	s.openInto = s.plain
	labels, err := s.labelsOf(v.version.header, v.key, &v.storedRecord)
	s.openInto = nil
	return labels, err
}

// run reads pieces of the spans until they end, leave the range, or have used up the command's work. It calls visit with the
// records of each piece in ascending order, also in a reverse search. After each piece it calls next, and stops if that returns
// false.
func (s *search) run(visit func(*visited) error, next func() (bool, error)) (err error) {
	own := s.seqsInRange(s.keys)
	lower, upper := keys.DataSpan(s.keys.record(own.lo), s.keys.record(own.hi))
	it, err := s.Reader.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return fmt.Errorf("read records: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for size := uint64(searchPieceMin); len(s.spans) > 0 && s.work < SearchWorkMax; {
		piece := s.nextPiece(own, min(size, uint64(SearchWorkMax-s.work)))
		if piece.empty() {
			return nil
		}
		before := s.work
		if err := s.readPiece(it, piece, visit); err != nil {
			return err
		}
		s.pass(piece)
		if more, err := next(); err != nil || !more {
			return err
		}
		// A piece is read whole, so large records get small pieces.
		workEach := max(1, uint64(s.work-before)/(piece.hi-piece.lo))
		size = max(1, min(2*size, searchPieceMax/workEach))
	}
	return nil
}

// nextPiece returns the next records, at most size. It is empty if the next one lies outside own.
func (s *search) nextPiece(own seqSpan, size uint64) seqSpan {
	if s.reverse {
		if last := s.spans[len(s.spans)-1]; last.hi <= own.hi {
			return seqSpan{max(last.lo, own.lo, last.hi-min(last.hi, size)), last.hi}
		}
	} else if first := s.spans[0]; first.lo >= own.lo {
		return seqSpan{first.lo, min(first.hi, own.hi, first.lo+size)}
	}
	return seqSpan{}
}

// pass removes the result of nextPiece from the spans.
func (s *search) pass(piece seqSpan) {
	if last := len(s.spans) - 1; s.reverse {
		if s.spans[last].hi = piece.lo; s.spans[last].empty() {
			s.spans = s.spans[:last]
		}
	} else if s.spans[0].lo = piece.hi; s.spans[0].empty() {
		s.spans = s.spans[1:]
	}
}

// readPiece visits the stored records of a piece. Others were purged after the caller had read the floor.
func (s *search) readPiece(it storage.Iter, piece seqSpan, visit func(*visited) error) error {
	var v visited
	for ok := it.SeekGE(keys.Data(s.keys.record(piece.lo))); ok; ok = s.keys.nextRecord(it) {
		k, stored := it.Item()
		seq, seqErr := recordSeq(s.keys, k)
		var err error
		if v.version, err = parseItem(k, stored); err != nil || seqErr != nil || seq >= piece.hi {
			return cmp.Or(err, seqErr)
		}
		if s.work += searchWork(stored); v.version.kind != kindRecord {
			continue
		}
		if v.storedRecord, err = recordOf(&v.version); err != nil {
			return err
		}
		v.seq, v.key = seq, k[1:keys.Split(k)-1]
		if err := visit(&v); err != nil {
			return err
		}
	}
	return nil
}

// searchWork returns what it costs to read a stored version.
func searchWork(stored []byte) uint32 { return uint32(1 + len(stored)/badgeWorkBytes) }
