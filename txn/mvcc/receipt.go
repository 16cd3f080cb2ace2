package mvcc

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file lets a stream answer a retry whatever has happened to it since the first attempt (I11). A deletion ends the
// client ids of a stream, because a new stream may get the same messages again. It does not end request ids:
//
//   - The first record of an append has the tag of its request, and so has its entry in an id block. A deletion keeps
//     the id blocks, and leaves the stream's epoch in a row. Together they give the answer of the append.
//   - A request that succeeds without leaving its id in a record or an event writes a receipt. That is an append whose
//     records another request has appended, a Retain, and a DeleteStream that finds no stream.
//
// Both kinds of rows are written as already expired. So garbage collection removes them when the safe point passes
// them, which is when their requests are refused as too old (checkIssued).

const (
	rowOldEpoch = 'E' // the epoch of a deleted stream; the stream's last sequence number follows
	rowReceipt  = 'a' // the answer to a request; a hash of the request follows

	receiptHashBytes   = 16
	appendReceiptBytes = seqBytes + 8 + epochBytes // the first sequence number, the version and the epoch
)

// tagOf returns the tag of an append's request: the hash of its request id, which unlike the hashes of records does not
// depend on the stream's epoch. It is 0 without a request id.
func tagOf(r *vipkvpb.AppendRequest) idHash {
	if r.RequestId == nil {
		return 0
	}
	return recordID{idRequest, r.RequestId.Id}.hash([epochBytes]byte{})
}

// writeUntilSafePoint writes a row of the tail block that garbage collection removes once the safe point has passed it.
func (a *appender) writeUntilSafePoint(key, payload []byte) {
	h := header{kind: kindRow, start: a.Now, expiry: a.Now.Physical()}
	a.set(keys.Version(key, a.Now), append(h.append(nil), payload...))
}

// receiptKey returns the key of a request's receipt, or nil if id is nil. op and fields tell apart different requests
// with one id. The key is not encrypted, so fields must not include bodies.
func (a *appender) receiptKey(op byte, id *vipkvpb.RequestId, fields ...[]byte) []byte {
	if id == nil {
		return nil
	}
	input := appendField(append(make([]byte, 0, hashInputBytes), op), id.Id)
	for _, f := range fields {
		input = appendField(input, f)
	}
	sum := sha256.Sum256(input)
	return a.keys.row(rowReceipt, sum[:receiptHashBytes]...)
}

// appendField appends a field with its length. It spares each append the allocations of a digester.
func appendField(b, field []byte) []byte {
	return append(binary.BigEndian.AppendUint64(b, uint64(len(field))), field...)
}

// readReceipt returns the answer in a receipt. key may be nil. answer is valid until the iterator moves.
func (a *appender) readReceipt(key []byte) (answer []byte, found bool, err error) {
	if key == nil {
		return nil, false, nil
	}
	answer, ts, _, err := a.row(key)
	return answer, ts != 0, err
}

// writeReceipt writes a receipt, unless key is nil or the gate is closed.
func (a *appender) writeReceipt(key, answer []byte) {
	if key != nil && a.Lifecycle {
		a.writeUntilSafePoint(key, answer)
		a.wroteReceipt = true
	}
}

// answerRetry returns the answer to an append that must not be carried out, or nil if the append is new. match looks for
// the request's records in the present stream, like matchIDs. The window must be loaded.
func (a *appender) answerRetry(
	r *vipkvpb.AppendRequest, match func(*vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error),
) (*vipkvpb.AppendResponse, error) {
	if dup, err := a.appendedToDeleted(r); err != nil || dup != nil {
		return dup, err
	}
	if a.h.version == 0 { // a head stays longer than the receipts of its stream's appends are needed
		return match(r)
	}
	recorded, err := a.readAppendReceipt(r)
	if err != nil {
		return nil, err
	}
	if recorded != nil {
		// A receipt cannot compare the bodies, so it answers only once the client id has left its record.
		if seq, ok := a.seqOf(a.idOf(r, 0)); !ok || seq != recorded.FirstSeq {
			return recorded, nil
		}
	}
	dup, err := match(r)
	if err != nil || dup == nil {
		return nil, err
	}
	if recorded == nil && a.window.tagAt(dup.FirstSeq) != tagOf(r) {
		a.writeReceipt(a.appendReceiptKey(r), append(binary.BigEndian.AppendUint64(encodeSeq(dup.FirstSeq), dup.Version), dup.Epoch...))
	}
	return dup, nil
}

// appendReceiptKey returns the key of an append's receipt. It is nil if a record has no client id, because no other
// request can have appended that record.
func (a *appender) appendReceiptKey(r *vipkvpb.AppendRequest) []byte {
	ids := make([][]byte, 0, 1) // on the stack for one record
	for _, rec := range r.Records {
		if rec.GetClientId() == "" {
			return nil
		}
		ids = append(ids, []byte(rec.ClientId))
	}
	if a.imports {
		for _, rec := range r.Records {
			ids = append(ids, []byte(rec.Sender))
		}
		return a.receiptKey('i', r.RequestId, ids...)
	}
	if a.sender != "" {
		return a.receiptKey('s', r.RequestId, append(ids, []byte(a.sender))...)
	}
	return a.receiptKey('a', r.RequestId, ids...)
}

// issuedAfterReceipts reports whether a request is too young to have a receipt: checkIssued would have refused it when the
// newest one was written.
func (a *appender) issuedAfterReceipts(id *vipkvpb.RequestId) bool {
	return id != nil && a.NewestReceipt != 0 && reqid.ID(id.Id).Millis()-RequestAheadMillis > a.NewestReceipt.Physical()
}

// readAppendReceipt returns the answer in the receipt of an append, or nil if there is no receipt.
func (a *appender) readAppendReceipt(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	if a.issuedAfterReceipts(r.RequestId) {
		fault.Reached("receipt-not-sought")
		return nil, nil
	}
	b, found, err := a.readReceipt(a.appendReceiptKey(r))
	if err != nil || !found {
		return nil, err
	}
	if len(b) != appendReceiptBytes {
		return nil, errMalformed("receipt of an append", b)
	}
	version := proto.Timestamp(binary.BigEndian.Uint64(b[seqBytes:]))
	return duplicateAnswer(decodeSeq(b), len(r.Records), [epochBytes]byte(b[seqBytes+8:]), version), nil
}

// keepEpoch writes the epoch of a stream that is being deleted. That is needless if none of its recent records has a
// tag, as before the gate was opened. The window must be loaded.
func (a *appender) keepEpoch() {
	if slices.ContainsFunc(a.window.ids, func(id windowID) bool { return id.tag != 0 }) {
		a.writeUntilSafePoint(a.keys.row(rowOldEpoch, encodeSeq(a.h.last)...), a.h.epoch[:])
	}
}

// appendedToDeleted returns the answer of a request that has appended its records to a stream of this name which was
// deleted since. Otherwise it returns nil.
func (a *appender) appendedToDeleted(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	first, ok := a.window.findTag(tagOf(r), a.h.floor, a.Now)
	if !ok {
		return nil, nil
	}
	epoch, deleted, err := a.oldEpoch(first)
	if err != nil || !deleted {
		return nil, err
	}
	for i := range r.Records {
		if seq, ok := a.window.find(a.idOf(r, i).hash(epoch), a.Now); !ok || seq != first+uint64(i) {
			return nil, nil // other records under the same request id
		}
	}
	version, err := a.appendedAt(first)
	return duplicateAnswer(first, len(r.Records), epoch, version), err
}

// oldEpoch returns the epoch of the deleted stream that had record seq. deleted is false if the record belongs to the
// present stream.
func (a *appender) oldEpoch(seq uint64) (epoch [epochBytes]byte, deleted bool, err error) {
	it, err := a.iter()
	if err != nil {
		return epoch, false, err
	}
	lower, upper := keys.DataSpan(a.keys.row(rowOldEpoch, encodeSeq(seq)...), a.keys.row(rowOldEpoch+1))
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		if keys.Compare(k, upper) >= 0 {
			break
		}
		f, err := parseItem(k, v)
		if err != nil {
			return epoch, false, err
		}
		if f.kind != kindRow || len(f.rest) != epochBytes {
			return epoch, false, errMalformed("epoch of a deleted stream", f.rest)
		}
		if f.ts > a.SafePoint { // after an older deletion, the numbers may have begun at 1 again
			return [epochBytes]byte(f.rest), true, nil
		}
	}
	return epoch, false, nil
}

// appendedAt returns the version of the append of a record that was truncated or deleted. It is 0 if the record is no
// longer stored, or lies in another range.
func (a *appender) appendedAt(seq uint64) (proto.Timestamp, error) {
	key := a.keys.record(seq)
	if !keys.Within(key, a.Start, a.End) {
		return 0, nil
	}
	f, err := a.lookup(key, 0)
	if err != nil || f.kind != kindRecord {
		return 0, err
	}
	rec, err := recordOf(&f)
	return rec.appended, err
}

// duplicateAnswer returns the answer to an append whose count records were appended before.
func duplicateAnswer(first uint64, count int, epoch [epochBytes]byte, version proto.Timestamp) *vipkvpb.AppendResponse {
	fault.Reached("record-known")
	return &vipkvpb.AppendResponse{
		FirstSeq: first, LastSeq: first + uint64(count) - 1, Epoch: epoch[:], Version: uint64(version), Duplicate: true,
	}
}
