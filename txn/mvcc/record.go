package mvcc

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The states of a stored record.
const (
	recordAppended = 0
	recordReplaced = 1
	recordRedacted = 2
)

// Flags in the stored source of a record's id. They say which fields follow the id.
const (
	tagFollows  = 0x80
	timeFollows = 0x40 // gate version.Push
)

// isUntimedImport is the flag for storedRecord.untimedImport in the same byte (gate version.Corrections).
const isUntimedImport = 0x20

// Flags for the fields of storedRecord that are behind the gate version.Threads. The first two are in the source of the id, and the
// third is in the state.
const (
	isQuiet       = 0x10
	senderStayed  = 0x08
	stateLabelled = 0x80
)

// storedRecord is the content of a record's version after the header.
type storedRecord struct {
	state    byte
	id       recordID
	tag      idHash          // of its request (tagOf); 0 unless it is the request's first record
	appended proto.Timestamp // version of its append; replacing the record does not change it
	timeMs   int64           // Record.TimeMs
	envelope []byte          // of the labels and the body; see hasEnvelope
	// untimedImport marks an imported record with a sender and no time, which would otherwise look like that of a Send.
	untimedImport bool
	quiet         bool // Record.Quiet
	cursorStays   bool // Change.CursorStays
	labelled      bool // the envelope has labels

	seq uint64 // from its key

	// erasedBefore is Record.ErasedBefore, or 0. It is stored unless it is 0 and no envelope follows (gate version.Corrections).
	erasedBefore uint64
}

// append appends the stored record to b, without the envelope.
func (r *storedRecord) append(b []byte) []byte {
	b = append(b, r.state, r.id.source)
	if r.labelled {
		b[len(b)-2] |= stateLabelled
	}
	if r.quiet {
		b[len(b)-1] |= isQuiet
	}
	if r.cursorStays {
		b[len(b)-1] |= senderStayed
	}
	if r.tag != 0 {
		b[len(b)-1] |= tagFollows
	}
	if r.timeMs != 0 {
		b[len(b)-1] |= timeFollows
	}
	if r.untimedImport {
		b[len(b)-1] |= isUntimedImport
	}
	b = binary.AppendUvarint(b, uint64(len(r.id.id)))
	b = append(b, r.id.id...)
	if r.tag != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(r.tag))
	}
	if r.timeMs != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(r.timeMs))
	}
	if r.state != recordAppended {
		b = binary.BigEndian.AppendUint64(b, uint64(r.appended))
	}
	if r.erasedBefore != 0 || r.state == recordRedacted && r.labelled {
		b = binary.BigEndian.AppendUint64(b, r.erasedBefore)
	}
	return b
}

// recordOf parses a record's version. The result aliases f.
func recordOf(f *foundVersion) (storedRecord, error) {
	if f.kind != kindRecord || len(f.rest) < 3 || f.rest[0]&^stateLabelled > recordRedacted {
		return storedRecord{}, errMalformed("record", f.rest)
	}
	r := storedRecord{state: f.rest[0] &^ stateLabelled, appended: f.ts, untimedImport: f.rest[1]&isUntimedImport != 0,
		quiet: f.rest[1]&isQuiet != 0, cursorStays: f.rest[1]&senderStayed != 0, labelled: f.rest[0]&stateLabelled != 0}
	r.id.source = f.rest[1] &^ (tagFollows | timeFollows | isUntimedImport | isQuiet | senderStayed)
	b := f.rest[2:]
	n, w := binary.Uvarint(b)
	if w <= 0 || n > uint64(len(b)-w) {
		return storedRecord{}, errMalformed("record", f.rest)
	}
	if r.id.id, b = b[w:w+int(n)], b[w+int(n):]; !r.id.valid() {
		return storedRecord{}, errMalformed("record", f.rest)
	}
	if f.rest[1]&tagFollows != 0 {
		if r.tag, b = cutTag(b); r.tag == 0 {
			return storedRecord{}, errMalformed("record", f.rest)
		}
	}
	if f.rest[1]&timeFollows != 0 {
		if len(b) < 8 || int64(binary.BigEndian.Uint64(b)) <= 0 {
			return storedRecord{}, errMalformed("record", f.rest)
		}
		r.timeMs, b = int64(binary.BigEndian.Uint64(b)), b[8:]
	}
	if r.state != recordAppended {
		if len(b) < 8 {
			return storedRecord{}, errMalformed("record", f.rest)
		}
		r.appended, b = proto.Timestamp(binary.BigEndian.Uint64(b)), b[8:]
	}
	if r.state == recordRedacted && (len(b) == 8 || len(b) > 8 && r.labelled) {
		r.erasedBefore, b = binary.BigEndian.Uint64(b), b[8:]
	}
	r.envelope = b
	return r, nil
}

// parseRecord parses the record in an engine key and value. The result aliases k and v.
func parseRecord(s streamKeys, k, v []byte) (storedRecord, error) {
	f, err := parseItem(k, v)
	if err != nil {
		return storedRecord{}, err
	}
	r, err := recordOf(&f)
	if err != nil {
		return storedRecord{}, err
	}
	r.seq, err = recordSeq(s, k)
	return r, err
}

// recordSeq returns the sequence number in the engine key of a record, or of its summary or annotations.
func recordSeq(s streamKeys, engineKey []byte) (uint64, error) {
	key, _, err := keys.ParseData(engineKey)
	if err != nil || len(key) != len(s.prefix)+recordRowBytes && !inAnnotationSet(s.rowOf(engineKey)) {
		return 0, rpcerr.Integrity("a record's key is malformed")
	}
	return decodeSeq(key[len(s.prefix)+1:]), nil
}

func errMissingRecord(seq uint64) error {
	return rpcerr.Integrity(fmt.Sprintf("record %d of a stream is missing", seq))
}

// recordAt converts a version of record seq.
func (e *eval) recordAt(s streamKeys, seq uint64, f *foundVersion, withoutBody bool) (*vipkvpb.Record, error) {
	rec := &vipkvpb.Record{}
	if err := e.convertRecord(rec, s.record(seq), f, withoutBody); err != nil {
		return nil, err
	}
	return rec, nil
}

// convertRecord sets an empty record to a version of the record with the given replicated key.
func (e *eval) convertRecord(rec *vipkvpb.Record, key []byte, f *foundVersion, withoutBody bool) error {
	stored, err := recordOf(f)
	if err != nil {
		return err
	}
	rec.Seq, rec.Version, rec.State = decodeSeq(key[len(key)-seqBytes:]), uint64(f.ts), vipkvpb.RecordState(stored.state)
	rec.TimeMs, rec.Quiet = stored.timeMs, stored.quiet
	sender, id := stored.id.parts()
	if rec.Sender = e.text(sender); stored.id.kind() == idClient {
		rec.ClientId = e.text(id)
	}
	if stored.state != recordAppended {
		rec.AppendedVersion = uint64(stored.appended)
	}
	if withoutBody {
		return nil
	}
	content, err := e.openRecord(f.header, key, &stored)
	if stored.state != recordRedacted {
		rec.Body = content.body
	}
	if stored.labelled {
		rec.Labels = label.Set(e.labelTexts(content.labels))
	}
	return err
}

// amendment is the part of a Replace or Redact that computes the new version of a record. f is the stored version. rec
// is its parsed content, which the function updates in place. The function returns the new header and content, without
// the labels, or a nil header if the record stays as it is.
type amendment func(
	f *foundVersion, rec *storedRecord,
) (h *header, content recordContent, err error)

// amend replaces a record's version by the result of change. It returns the timestamp of the new version, or of the
// stored one if the record stays as it is. A redaction also reaches a truncated record that is still stored.
func (e *eval) amend(stream []byte, seq uint64, redacts bool, change amendment) (proto.Timestamp, error) {
	s := streamKeys{keys.StreamPrefix(e.Tenant, stream)}
	key := s.record(seq)
	if err := e.checkInRange(key); err != nil {
		return 0, err
	}
	var head headRow
	if e.checkTailInRange(s) == nil { // otherwise the sender has checked seq against the floor
		var err error
		if head, err = e.readHead(s); err != nil {
			return 0, err
		}
		if seq < head.floor && head.version != 0 && !(redacts && e.StreamPast) {
			return 0, errBelowFloor(head.floor)
		}
	}
	f, err := e.lookup(key, 0)
	if err != nil {
		return 0, err
	}
	if f.ts == 0 || f.kind == kindTombstone {
		return 0, errBelowFloor(seq + 1) // the record was truncated after the sender checked the floor
	}
	if f.ts >= e.Now {
		return 0, errTimestampOrder(e.Now, f.ts)
	}
	rec, err := recordOf(&f)
	if err != nil {
		return 0, err
	}
	labels, err := e.labelsToKeep(f.header, key, &rec, redacts)
	if err != nil {
		return 0, err
	}
	h, content, err := change(&f, &rec)
	if err != nil || h == nil {
		return f.ts, err
	}
	content.labels = labels
	stored, err := e.appendRecord(nil, *h, key, &rec, content)
	if err != nil {
		return 0, err
	}
	if redacts {
		head.noteRedaction(seq)
		err = e.scrub(key, &rec, content)
	} else if !e.StreamPast {
		e.drop(keys.Version(key, f.ts), f.size)
	}
	e.set(keys.Version(key, e.Now), stored)
	if err == nil {
		err = e.noteEdit(s, head)
	}
	return e.Now, err
}

func errBelowFloor(floor uint64) error {
	return &rpcerr.BelowFloorError{BelowFloor: &vipkvpb.BelowFloor{FloorSeq: floor}}
}

// replace changes a record's body. The new version holds the request id, which identifies a retry. If gone is true,
// the record is below the floor, so only a retry succeeds.
func (e *eval) replace(r *vipkvpb.ReplaceRequest, gone bool) (*vipkvpb.ReplaceResponse, error) {
	if err := e.checkIssued(r.RequestId); err != nil {
		return nil, err
	}
	d := newDigester('e')
	d.bytes(r.Body)
	d.number(r.IfVersion)
	if ts, err := e.replacedBefore(r, d.sum()); err != nil || ts != 0 {
		return &vipkvpb.ReplaceResponse{Version: uint64(ts), Duplicate: true}, err
	}
	if gone {
		return nil, errBelowFloor(r.Seq + 1)
	}
	ts, err := e.amend(r.Stream, r.Seq, false, func(
		f *foundVersion, rec *storedRecord,
	) (*header, recordContent, error) {
		if f.writtenBy(r.RequestId) {
			return nil, recordContent{}, errReused()
		}
		if rec.state == recordRedacted {
			return nil, recordContent{}, &rpcerr.StreamConflictError{
				StreamConflict: &vipkvpb.StreamConflict{Reason: "the record was redacted"},
			}
		}
		if uint64(f.ts) != r.IfVersion {
			return nil, recordContent{}, &rpcerr.ConditionFailedError{
				ConditionFailed: &vipkvpb.ConditionFailed{ActualVersion: uint64(f.ts)},
			}
		}
		rec.state = recordReplaced
		h := &header{kind: kindRecord, start: e.Now}
		digest := []byte(nil)
		if r.RequestId != nil {
			h.hasID, digest = true, d.sum()
			copy(h.id[:], r.RequestId.Id)
		}
		return h, recordContent{digest: digest, body: r.Body}, nil
	})
	return &vipkvpb.ReplaceResponse{Version: uint64(ts)}, err
}

// writtenBy reports whether a version holds a request id. id may be nil.
func (h *header) writtenBy(id *vipkvpb.RequestId) bool {
	return h.hasID && bytes.Equal(h.id[:], id.GetId())
}

// replacedBefore returns the version that an earlier attempt of a Replace has written, or 0. That can only be the
// version which follows r.IfVersion. It is stored for as long as the request is accepted, also if the record is replaced
// again, redacted (see scrub), truncated or deleted.
func (e *eval) replacedBefore(r *vipkvpb.ReplaceRequest, digest []byte) (proto.Timestamp, error) {
	key := keys.StreamRecord(e.Tenant, r.Stream, r.Seq)
	if err := e.checkInRange(key); err != nil || r.RequestId == nil || r.IfVersion >= uint64(e.Now) {
		return 0, err
	}
	it, err := e.iter()
	if err != nil || !it.SeekLT(keys.Version(key, proto.Timestamp(r.IfVersion))) || !isVersionOf(it, keys.Data(key)) {
		return 0, err
	}
	f, err := parseItem(it.Item())
	if err != nil || !f.writtenBy(r.RequestId) {
		return 0, err
	}
	rec, err := recordOf(&f)
	if err != nil || rec.state == recordRedacted {
		return f.ts, err
	}
	stored, err := e.openRecord(f.header, key, &rec)
	if err == nil && !bytes.Equal(stored.digest, digest) {
		err = errReused()
	}
	return f.ts, err
}

// redact removes a record's body.
func (e *eval) redact(r *vipkvpb.RedactRequest) (*vipkvpb.RedactResponse, error) {
	ts, err := e.amend(r.Stream, r.Seq, true, func(
		_ *foundVersion, rec *storedRecord,
	) (*header, recordContent, error) {
		if rec.state == recordRedacted {
			return nil, recordContent{}, nil
		}
		rec.state = recordRedacted
		return &header{kind: kindRecord, start: e.Now}, recordContent{}, nil
	})
	return &vipkvpb.RedactResponse{Version: uint64(ts)}, err
}
