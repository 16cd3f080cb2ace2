package mvcc

import (
	"cmp"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// LastRecordBytes returns what one stream counts against the byte limit of a BatchLast.
func LastRecordBytes(l *vipkvpb.LastRecord) int {
	const overhead = 128 // at least the head and the record's other fields, encoded
	return overhead + recordContentBytes(l.GetRecord())
}

func (c *Command) batchLast(r *vipkvpb.BatchLastRequest) error {
	if r.MaxBytes > MaxPageBytes {
		return rpcerr.TooLarge("max_bytes", int(r.MaxBytes), MaxPageBytes)
	}
	if err := c.batchHead(&vipkvpb.BatchHeadRequest{Streams: r.Streams}); err != nil {
		return err
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.batchLast(r) }
	return nil
}

// batchLast answers the first streams of the request, until their size reaches its limit.
func (e *eval) batchLast(r *vipkvpb.BatchLastRequest) (*vipkvpb.BatchLastResponse, error) {
	resp, bytesLeft := &vipkvpb.BatchLastResponse{}, cmp.Or(int(r.MaxBytes), MaxPageBytes)
	for _, name := range r.Streams {
		last, err := e.lastRecord(name)
		if err != nil {
			return nil, err
		}
		if bytesLeft -= LastRecordBytes(last); bytesLeft < 0 && len(resp.Streams) > 0 {
			break
		}
		resp.Streams = append(resp.Streams, last)
	}
	return resp, nil
}

// lastRecord reads a stream's head and its newest record. They lie in one range, because a stream is split only at an
// existing record (SplitPoint).
func (e *eval) lastRecord(name []byte) (*vipkvpb.LastRecord, error) {
	s := streamKeys{keys.StreamPrefix(e.Tenant, name)}
	h, err := e.readHead(s)
	last := &vipkvpb.LastRecord{Head: h.response()}
	if err == nil && last.Head.FloorSeq <= last.Head.LastSeq {
		last.Record, err = e.newestRecord(s, &h)
	}
	return last, err
}

// newestRecord returns the last record of a stream, which must be readable.
func (e *eval) newestRecord(s streamKeys, h *headRow) (*vipkvpb.Record, error) {
	f, err := e.lookup(s.record(h.last), 0)
	if err != nil {
		return nil, err
	}
	if f.ts == 0 || f.kind == kindTombstone {
		return nil, errMissingRecord(h.last)
	}
	return e.recordAt(s, h.last, &f, false)
}
