package mvcc

import (
	"bytes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has what differs in the rounds of a backup (RoundRequest.backup). They show streams as they were at the
// round's end, whatever was truncated or deleted since.

// HoldsPrefix is the prefix of the system tenant's keys that hold an internalpb.HoldRecord. It lies within
// BarriersPrefix, so that garbage collection reads both with one scan.
const HoldsPrefix = BarriersPrefix + "hold/"

// ForBackup reports whether the command reads a page of a backup.
func (c *Command) ForBackup() bool { return c.Round.GetBackup() != 0 }

// visitHeads is visit for the section HEADS, which needs only the events and the head of each stream. handled is false
// if the key has events that visit must add.
func (r *roundReader) visitHeads(key []byte) (ok, handled bool, err error) {
	events, head := r.stream.row(rowEvents), r.stream.row(rowHead)
	wanted := events
	if r.req.From == 0 {
		wanted = head
	}
	next := streamEnd(r.stream.prefix)
	switch order := bytes.Compare(key, wanted); {
	case order < 0:
		next = wanted
	case order == 0 && r.req.From != 0:
		return false, false, nil
	case order == 0 && !bytes.Equal(keys.Routing(key), r.req.ResumeKey):
		if err := r.addHead(); err != nil || r.full {
			return false, true, err
		}
	}
	r.lastKey, r.lastVersion = key, r.Now
	return r.iter.SeekGE(keys.Data(next)), true, nil
}

// addHead adds the rows that state the current stream's floor and retention at the round's end: all of them, or none.
func (r *roundReader) addHead() error {
	then, deletedAt, err := r.headThen()
	if err != nil {
		return err
	}
	var rows []*vipkvpb.Change
	if deletedAt != 0 {
		rows = append(rows, &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_DELETE_STREAM, Key: r.name,
			Version: uint64(deletedAt), FloorSeq: then.floor})
	}
	if deletedAt == 0 && then.floor > 1 {
		rows = append(rows, &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_TRUNCATE, Key: r.name,
			Version: uint64(r.Now), FloorSeq: then.floor})
	}
	if deletedAt == 0 && then.keepMs != 0 {
		rows = append(rows, &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_RETAIN, Key: r.name,
			Version: uint64(r.Now), KeepMs: max(then.keepMs, 0)})
	}
	for _, c := range rows {
		r.bytesLeft -= ChangeBytes(c)
	}
	n := len(r.resp.Changes)
	if r.full = n > 0 && (n+len(rows) > r.limit || r.bytesLeft < 0); !r.full {
		r.resp.Changes = append(r.resp.Changes, rows...)
	}
	return nil
}

// headThen returns the floor and the retention (see headRow.eventKeepMs) that the current stream had at the round's end.
// deletedAt is not 0 if it was deleted then, or if its last event until then was a deletion.
// Records that were appended after deletedAt belong to a new stream.
func (r *roundReader) headThen() (then streamEvent, deletedAt proto.Timestamp, err error) {
	it, err := r.eval.iter()
	if err != nil {
		return then, 0, err
	}
	f, err := r.lookupNewest(r.stream.row(rowHead))
	if err != nil || f.ts == 0 {
		return then, 0, err
	}
	var h headRow
	if err := h.parse(f.rest); err != nil {
		return then, 0, err
	}
	key := r.stream.row(rowEvents)
	event := func(found bool) (streamEvent, proto.Timestamp, error) {
		if !found || !isVersionOf(it, keys.Data(key)) {
			return streamEvent{}, 0, nil
		}
		f, err := parseItem(it.Item())
		if err != nil {
			return streamEvent{}, 0, err
		}
		e, err := parseEvent(&f)
		return e, f.ts, err
	}
	last, lastAt, err := event(it.SeekGE(keys.Version(key, r.Now)))
	if err != nil || last.kind == eventDelete {
		return last, lastAt, err
	}
	next, nextAt, err := event(it.SeekLT(keys.Version(key, r.Now)))
	if next.kind == eventCreate { // the event of the deletion has been collected
		deletedAt = r.Now
	}
	if nextAt != 0 || err != nil {
		return streamEvent{floor: next.oldFloor, keepMs: next.oldKeepMs}, deletedAt, err
	}
	if h.deleted { // likewise; an intent on the head may still become records below the round's end
		deletedAt = min(h.lastVersion, r.Now)
	}
	return streamEvent{floor: h.floor, keepMs: h.eventKeepMs()}, deletedAt, nil
}

// eventKeepMs returns the retention for streamEvent.oldKeepMs. It is -1 if Retain has set "forever", which unlike 0
// overrides the tenant's default.
func (h *headRow) eventKeepMs() int64 {
	if h.keepMs == 0 && h.keepIssuedMs != 0 {
		return -1
	}
	return h.keepMs
}
