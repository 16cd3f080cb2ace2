package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has what gives streams a past (Env.StreamPast), so that rounds can read it:
//
//   - Replace keeps a record's earlier version. Redact leaves only a few versions, without bodies.
//   - Truncate, Retain and DeleteStream write an event: a version of one key of the tail. So does an append that makes
//     a deleted stream again (Env.Lifecycle): the event of the deletion may be collected first, and a backup must still
//     know until when there was no stream.
//   - Truncated records stay until the event lies below the safe point. Then a purge deletes them.
//   - DeleteStream also writes a tombstone on the key of the next record. A round thus meets the deletion after the old
//     records, and before those of a new stream with the same name, whose numbers continue.

// The kinds of events. The values are stored.
const (
	eventTruncate = 1
	eventRetain   = 2
	eventDelete   = 3
	eventCreate   = 4
)

// streamEvent is a change of a stream's floor or retention time, with the values before and after it.
type streamEvent struct {
	kind              byte
	oldFloor, floor   uint64
	oldKeepMs, keepMs int64
}

const eventBytes = 1 + 4*8

func parseEvent(f *foundVersion) (streamEvent, error) {
	b := f.rest
	if f.kind != kindRow || len(b) != eventBytes || b[0] < eventTruncate || b[0] > eventCreate {
		return streamEvent{}, errMalformed("event of a stream", b)
	}
	be := binary.BigEndian
	return streamEvent{b[0], be.Uint64(b[1:]), be.Uint64(b[9:]), int64(be.Uint64(b[17:])), int64(be.Uint64(b[25:]))}, nil
}

// writeEvent records the change from the head before to a.h. id may be nil.
func (a *appender) writeEvent(kind byte, before *headRow, id *vipkvpb.RequestId) {
	if a.StreamPast {
		a.writeEventAt(a.Now, kind, before, id)
	}
}

// writeEventAt is writeEvent for a change that is committed at a given timestamp.
func (a *appender) writeEventAt(at proto.Timestamp, kind byte, before *headRow, id *vipkvpb.RequestId) {
	h := header{kind: kindRow, start: at, hasID: id != nil}
	copy(h.id[:], id.GetId())
	b := append(h.append(nil), kind)
	for _, n := range []uint64{before.floor, a.h.floor, uint64(before.eventKeepMs()), uint64(a.h.keepMs)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	a.set(keys.Version(a.keys.row(rowEvents), at), b)
}

// floorAt returns the floor that a stream had at a timestamp, which must not be below the safe point. changed is true
// if the stream has a later event. h is its head.
func floorAt(it storage.Iter, s streamKeys, h *headRow, at proto.Timestamp) (floor uint64, changed bool, err error) {
	key := s.row(rowEvents)
	if !it.SeekLT(keys.Version(key, at)) || !isVersionOf(it, keys.Data(key)) {
		return h.floor, false, nil
	}
	f, err := parseItem(it.Item())
	if err != nil {
		return 0, false, err
	}
	next, err := parseEvent(&f)
	return next.oldFloor, true, err
}

// isVersionOf reports whether the iterator's item has the given prefix (keys.Data).
func isVersionOf(it storage.Iter, prefix []byte) bool {
	k, _ := it.Item()
	return bytes.Equal(k[:keys.Split(k)], prefix)
}

func (c *Command) deleteStream(r *vipkvpb.DeleteStreamRequest) error {
	if err := errors.Join(validStream(r.Stream), validRequestID(r.RequestId)); err != nil {
		return err
	}
	c.initWrite(r, &r.RequestId, c.headKey(r.Stream))
	c.Window = keys.StreamPrefix(c.Tenant, r.Stream)
	c.run = func(e *eval) (gproto.Message, error) {
		e.StreamPast = true // the sender has checked the gate, and may have learned of it before this node
		ts, err := e.deleteStream(r)
		return &vipkvpb.DeleteStreamResponse{Version: uint64(ts)}, err
	}
	return nil
}

// deleteStream truncates all records and marks the head as deleted. It returns 0 if the stream does not exist.
func (e *eval) deleteStream(r *vipkvpb.DeleteStreamRequest) (proto.Timestamp, error) {
	if err := e.checkIssued(r.RequestId); err != nil {
		return 0, err
	}
	a, err := e.newAppender(r.Stream)
	if err != nil {
		return 0, err
	}
	if earlier, err := a.eventOf(r.RequestId); err != nil || earlier != 0 {
		return earlier, err
	}
	receipt := a.receiptKey('d', r.RequestId)
	if _, foundNone, err := a.readReceipt(receipt); err != nil || foundNone {
		return 0, err
	}
	if !a.h.exists() {
		a.writeReceipt(receipt, nil)
		return 0, nil
	}
	if err := a.checkExpected(&vipkvpb.AppendRequest{ExpectEpoch: r.ExpectEpoch}); err != nil {
		return 0, err
	}
	if a.h.members > 0 { // a new stream would inherit them
		return 0, a.conflict("the stream has members; remove them first")
	}
	if err := a.loadWindow(); err != nil {
		return 0, err
	}
	if err := a.deleteOwnAnnotation(); err != nil {
		return 0, err
	}
	a.keepEpoch()
	before := a.h
	a.h.deleted, a.h.floor, a.h.keepMs, a.h.keepIssuedMs = true, a.h.last+1, 0, 0
	a.writeEvent(eventDelete, &before, r.RequestId)
	tombstone := header{kind: kindTombstone, start: a.Now}
	a.set(keys.Version(a.keys.record(a.h.floor), a.Now), tombstone.append(nil))
	return a.Now, a.finish(nil, true)
}

// eventOf returns the timestamp of the event that a request has written, or 0.
func (a *appender) eventOf(id *vipkvpb.RequestId) (ts proto.Timestamp, err error) {
	if id == nil {
		return 0, nil
	}
	key := a.keys.row(rowEvents)
	oldest := proto.MakeTimestamp(max(0, a.Now.Physical()-rememberMillis), 0)
	err = a.each(keys.Data(key), keys.Version(key, oldest), func(k, v []byte) error {
		f, err := parseItem(k, v)
		if f.writtenBy(id) {
			ts = f.ts
		}
		return err
	})
	return ts, err
}

// scrubbedIDsMax is how many versions with request ids a redaction leaves of one record.
const scrubbedIDsMax = 1000

// scrub removes all versions of a record. In place of the oldest it writes the redacted record, so that rounds still see
// the append. So it does for the versions of recent Replace requests, with their request ids, which a retry needs.
// Rounds of changes pass over those. The tombstone of an earlier stream with the same name stays. kept is what a
// redacted record keeps of its content.
func (e *eval) scrub(key []byte, redacted *storedRecord, kept recordContent) error {
	type stub struct{ key, value []byte }
	var versions []versionRef
	var stubs []stub
	lower, upper := keys.DataSpan(key, append(bytes.Clone(key), 0))
	err := e.each(lower, upper, func(k, v []byte) error {
		f, err := parseItem(k, v)
		if err != nil || f.kind != kindRecord {
			return err
		}
		versions = append(versions, versionRef{bytes.Clone(k), int64(len(v))})
		if e.Lifecycle && f.hasID && remembered(f.ts.Physical(), e.Now) && len(stubs) < scrubbedIDsMax {
			stored, err := e.appendRecord(nil, f.header, key, redacted, kept)
			stubs = append(stubs, stub{bytes.Clone(k), stored})
			return err
		}
		return nil
	})
	if err != nil || len(versions) == 0 {
		return err
	}
	e.removes = e.removes || len(versions) > 1
	oldest := versions[len(versions)-1]
	if len(versions) >= rangeDeleteMin {
		e.batch.DeleteRange(versions[0].key, oldest.key)
	}
	for _, v := range versions {
		if e.discount(v.key, int(v.size)); len(versions) < rangeDeleteMin {
			e.batch.Delete(v.key)
		}
	}
	for _, s := range stubs {
		if !bytes.Equal(s.key, oldest.key) {
			e.set(s.key, s.value)
		}
	}
	if e.StreamPast {
		stored, err := e.appendRecord(nil, header{kind: kindRecord, start: e.Now}, key, redacted, kept)
		if err != nil {
			return err
		}
		e.set(oldest.key, stored)
	} else if len(versions) >= rangeDeleteMin {
		e.batch.Delete(oldest.key)
	}
	return nil
}

// purge is the first command of a truncation by garbage collection. It deletes expired ids, and the records that were
// truncated at or below the safe point. Then it removes what is left of a deleted stream. That is not possible while
// the stream begins in an earlier range, because the records of a new stream must lie in the range of its tail (I5).
func (a *appender) purge(safe proto.Timestamp) (floor uint64, resume []byte, err error) {
	if a.h.version == 0 {
		return 1, nil, nil
	}
	it, err := a.iter()
	if err != nil {
		return 0, nil, err
	}
	safe = max(safe, a.SafePoint)
	floor, changed, err := floorAt(it, a.keys, &a.h, safe)
	if err == nil {
		resume, err = a.deleteBelow(a.keys, floor, safe)
	}
	if err != nil {
		return 0, nil, err
	}
	if a.Paired || !a.h.deleted || changed || resume != nil || a.SafePoint < safe {
		return floor, resume, cmp.Or(a.dropReplyRows(a.keys, floor), a.dropExpiredIDs())
	}
	a.drop(keys.Version(a.keys.row(rowHead), a.h.version), a.h.size)
	if err := cmp.Or(a.dropReplyRows(a.keys, math.MaxUint64), a.dropIDs()); err != nil {
		return 0, nil, fmt.Errorf("remove a deleted stream: %w", err)
	}
	return floor, nil, nil
}

// markPurged records that the records up to key were purged at a safe point that this range has not reached. The
// range's own safe point cannot simply be raised, because another tenant of the range may have a barrier. The mark is a
// tombstone, which garbage collection removes in time. Until then, it fails the rounds that begin before safe.
func (e *eval) markPurged(key []byte, safe proto.Timestamp) {
	if e.StreamPast && e.SafePoint < safe {
		h := header{kind: kindTombstone, start: e.Now}
		e.set(keys.Version(key, e.Now), binary.BigEndian.AppendUint64(h.append(nil), uint64(safe)))
	}
}

// purgedAt returns the safe point in a mark of markPurged, and 0 for any other version of a record's key.
func (f *foundVersion) purgedAt() proto.Timestamp {
	if f.kind != kindTombstone || len(f.rest) != 8 {
		return 0
	}
	return proto.Timestamp(binary.BigEndian.Uint64(f.rest))
}
