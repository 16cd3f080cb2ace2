package mvcc

import (
	"bytes"
	"errors"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A DeleteRange command blocks all other writes to its span, so its work is limited. It stops after visiting
// maxDeleteVisits keys, writing maxDeleteBytes of tombstones, or reading maxScanBytes.
const (
	maxDeleteVisits = 10_000
	maxDeleteBytes  = ownEntryPrice
)

func (c *Command) deleteRange(r *vipkvpb.DeleteRangeRequest) error {
	if err := validScan(&vipkvpb.ScanRequest{Start: r.Start, End: r.End}); err != nil {
		return err
	}
	if len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0 {
		return rpcerr.Invalid("end", "must be after start")
	}
	if r.At == 0 {
		return rpcerr.Invalid("at", "is required; call Begin to get the current timestamp")
	}
	start, end := plainSpan(c.Tenant, r.Start, r.End)
	c.Kind, c.Written, c.Price, c.Guess = KindWrite, r, maxDeleteBytes, maxDeleteBytes
	c.Spans = []Span{{Start: start, End: end, Write: true}}
	c.run = func(e *eval) (gproto.Message, error) {
		return e.deleteRange(span{start, end}, proto.Timestamp(r.At))
	}
	return nil
}

// deleteRange writes tombstones for the keys in s, in order, until it reaches a limit. It skips keys that were written
// after the given timestamp, so repeating the command never deletes newer data.
func (e *eval) deleteRange(s span, at proto.Timestamp) (*vipkvpb.DeleteRangeResponse, error) {
	if at >= e.Now {
		return nil, rpcerr.Invalid("at", "lies in the future")
	}
	if err := e.checkInRange(s.lo); err != nil {
		return nil, err
	}
	resp, next, end := &vipkvpb.DeleteRangeResponse{}, s.lo, e.clip(s.lo, s.hi).hi
	for visits, readBytes := 0, 0; ; visits++ {
		key, err := e.firstKey(next, end)
		if err != nil {
			return nil, err
		}
		if key == nil {
			next = end
			break
		}
		if visits == maxDeleteVisits || readBytes >= maxScanBytes || e.delta >= maxDeleteBytes {
			break
		}
		e.visited += visitPrice
		last, err := e.lookup(key, 0)
		if _, locked := errors.AsType[*LockedError](err); locked && visits > 0 {
			break // keep the tombstones so far; the next command will wait for the intent
		}
		if err == nil && last.ts <= at && last.exists(e.Now.Physical()) {
			resp.Deleted++
			e.visited += deletionPrice + len(key)
			err = e.write(key, &last, &header{kind: kindTombstone, start: e.Now}, nil, nil)
		}
		if err != nil {
			return nil, err
		}
		next, readBytes = append(key, 0), readBytes+len(key)+last.size
	}
	if bytes.Compare(next, s.hi) < 0 {
		resp.ResumeKey = bytes.Clone(next[keys.TenantLength+1:])
	}
	return resp, nil
}

// firstKey returns a copy of the range's first replicated key in [start, end), or nil if there is none.
func (e *eval) firstKey(start, end []byte) ([]byte, error) {
	it, err := e.iter()
	if err != nil || !it.SeekGE(keys.Data(start)) {
		return nil, err
	}
	k, _ := it.Item()
	key, _, err := keys.ParseData(k)
	if err != nil {
		return nil, rpcerr.Integrity(err.Error())
	}
	if bytes.Compare(key, end) >= 0 {
		return nil, nil
	}
	return bytes.Clone(key), nil
}
