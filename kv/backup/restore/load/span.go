package load

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/codec"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// span has consecutive rows of a tenant, which get a range of their own.
type span struct {
	number int // within the tenant, from 0
	// first is the replicated key of the first row. start and end are the borders of the range. They are nil inside a stream,
	// which cannot be split before it has its records, and after the tenant's last row.
	first, start, end []byte
	lowest, highest   []byte // of the rows' replicated keys, which may come in any order
	requests          []request
	cost, bytes       int    // of all requests
	memory            *claim // nil for a span of one request, which is no more than any Loader holds
	// A span that continues a stream waits for the previous one. It would gain nothing in the same range, and retention expects the
	// records of a head. stored is closed once the cluster has the rows, and after is that channel of the previous span, or nil.
	stored, after chan struct{}
}

// request is an encoded LoadRequest, which takes a fraction of the memory of a decoded one.
type request struct {
	encoded []byte
	cost    int
}

// message returns a request that is sent as the encoded one.
func (r request) message(asTable bool, totalBytes uint64) *vipkvpb.LoadRequest {
	m := &vipkvpb.LoadRequest{AsTable: asTable, TotalBytes: totalBytes}
	m.ProtoReflect().SetUnknown(r.encoded)
	return m
}

// digest identifies the rows. A repeated load may have other rows between the same keys, as after a redaction.
func (s *span) digest() []byte {
	h := sha256.New()
	for _, r := range s.requests {
		h.Write(binary.AppendUvarint(nil, uint64(len(r.encoded))))
		h.Write(r.encoded)
	}
	return h.Sum(nil)
}

// spanBytes returns the cost from which the current span ends before the next key or stream, and the cost at which it ends even
// inside a stream. The first spans are small, so that a small tenant uses all nodes too. Later ones have four times the size,
// because smaller ranges would soon be moved together and merged.
func (l *Loader) spanBytes() (enough, most int) {
	const spansPerSize, doublings = 16, 2
	enough = l.share.Pool.cfg.SpanBytes << min(l.span.number/spansPerSize, doublings)
	return enough, enough + enough/4
}

// requestBytes returns the cost at which the pending request ends. Each table is a file, so requests should be large. But the first
// ones are small, because those of a small tenant go through the log, and many such tenants load at once.
func (l *Loader) requestBytes() int {
	spanBytes := l.share.Pool.cfg.SpanBytes
	if l.span.number == 0 && l.span.cost < spanBytes/2 {
		return min(smallRequestBytes, spanBytes/8)
	}
	return min(largeRequestBytes, spanBytes/4)
}

// mayCut ends the span before a plain key or a stream, if it is large enough. It ends a little early, because the rest of a
// stream would otherwise make a tiny last request.
func (l *Loader) mayCut(key func(proto.TenantID, []byte) []byte, name []byte) error {
	if enough, _ := l.spanBytes(); l.span.cost+l.cost < enough-l.requestBytes()/8 {
		return nil
	}
	return l.cut(key(proto.TenantID(l.tenant.Id), name))
}

// flush ends the pending request.
func (l *Loader) flush() (err error) {
	_, most := l.spanBytes()
	if l.span.memory == nil { // all at once, because loads with half a span each would wait for each other
		if l.span.memory, err = l.reserve(most); err != nil {
			return err
		}
	}
	if l.span.cost+l.cost >= most {
		return l.cut(nil)
	}
	return l.encode()
}

// encode moves the pending request into the span.
func (l *Loader) encode() error {
	if l.cost == 0 {
		return nil
	}
	encoded, err := codec.Marshal(l.pending)
	if err != nil {
		return fmt.Errorf("encode rows: %w", err)
	}
	s := l.span
	s.cover(firstKey(l.pending), lastKey(l.pending))
	s.requests, s.cost, s.bytes = append(s.requests, request{encoded, l.cost}), s.cost+l.cost, s.bytes+len(encoded)
	l.passed.Add(int64(l.cost))
	l.pending, l.cost = &vipkvpb.LoadRequest{TenantId: l.tenant.Id}, 0
	return nil
}

// cover notes the first and the last key of a request.
func (s *span) cover(first, last []byte) {
	if s.first == nil {
		s.first = first
	}
	if s.lowest == nil || bytes.Compare(first, s.lowest) < 0 {
		s.lowest = first
	}
	if bytes.Compare(last, s.highest) > 0 {
		s.highest = last
	}
}

func lastKey(r *vipkvpb.LoadRequest) []byte {
	t := proto.TenantID(r.TenantId)
	if len(r.Streams) == 0 {
		return keys.Plain(t, r.Items[len(r.Items)-1].Key)
	}
	s := r.Streams[len(r.Streams)-1]
	if s.Head == nil {
		return keys.StreamRecord(t, s.Name, s.Records[len(s.Records)-1].Seq)
	}
	return keys.StreamHead(t, s.Name)
}

func firstKey(r *vipkvpb.LoadRequest) []byte {
	t := proto.TenantID(r.TenantId)
	if len(r.Items) > 0 {
		return keys.Plain(t, r.Items[0].Key)
	}
	s := r.Streams[0]
	if len(s.Records) > 0 {
		return keys.StreamRecord(t, s.Name, s.Records[0].Seq)
	}
	return keys.StreamHead(t, s.Name)
}

// cut ends the span at a border, which may be nil, and begins to store it.
func (l *Loader) cut(border []byte) error {
	if err := l.encode(); err != nil || l.span.cost == 0 {
		return err
	}
	s := l.span
	s.end, l.span = border, &span{number: s.number + 1, start: border}
	s.stored = make(chan struct{})
	if border == nil {
		l.span.after = s.stored
	}
	s.memory.shrink(s.bytes)
	return l.start(s)
}
