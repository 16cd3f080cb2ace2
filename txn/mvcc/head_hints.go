package mvcc

import (
	"cmp"
	"encoding/binary"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// hints is the part of a head that saves an inbox from reading records (I17). A head gets it with an append or a load, if the
// stream has members or original times (gate version.Corrections).
type hints struct {
	hinted bool // otherwise the other fields are not stored, and only the records can tell
	// redactedUpTo is a number above which no record is redacted or quiet. It holds only while the stream has members, because
	// other streams' records are redacted without a note in the head.
	redactedUpTo uint64
	lastTimeMs   int64 // the original time of the newest record; 0 if it has none
	// An import or a load cannot vouch for older records, so redactedUpTo covers all. newestIntact exempts the newest one, which
	// is all that the badge of a read conversation needs. That record lies in the tail range, so its redaction reaches the head.
	newestIntact bool
}

// Flags in the state of a head. The last two say which numbers end the row, in this order.
const (
	headIsHinted        = 0x08
	headNewestIsIntact  = 0x01
	headHasRedactedUpTo = 0x04
	headHasLastTime     = 0x02
)

func (h *hints) flags() (flags byte) {
	if !h.hinted {
		return 0
	}
	if h.redactedUpTo != 0 {
		flags |= headHasRedactedUpTo
	}
	if h.lastTimeMs != 0 {
		flags |= headHasLastTime
	}
	if h.newestIntact {
		flags |= headNewestIsIntact
	}
	return flags | headIsHinted
}

func (h *hints) append(b []byte) []byte {
	for _, n := range [...]uint64{h.redactedUpTo, uint64(h.lastTimeMs)} {
		if h.hinted && n != 0 {
			b = binary.BigEndian.AppendUint64(b, n)
		}
	}
	return b
}

// cutHints takes the hints from the end of a stored head. The caller must compare the state with their flags.
func cutHints(b []byte) (h hints, rest []byte) {
	if len(b) < headPayloadBytes || b[0]&headIsHinted == 0 {
		return h, b
	}
	if b[0]&headHasLastTime != 0 {
		h.lastTimeMs, b = max(0, int64(binary.BigEndian.Uint64(b[len(b)-8:]))), b[:len(b)-8]
	}
	if b[0]&headHasRedactedUpTo != 0 {
		h.redactedUpTo, b = binary.BigEndian.Uint64(b[len(b)-8:]), b[:len(b)-8]
	}
	h.hinted, h.newestIntact = true, b[0]&headNewestIsIntact != 0
	return h, b
}

// noteNewest notes the original time of the newest record. If the head has no hints yet, all records up to h.last count as
// possibly redacted.
func (e *eval) noteNewest(h *headRow, timeMs int64) {
	if !h.hinted && e.Corrections && (h.members > 0 || h.originalTimes) {
		h.hinted, h.redactedUpTo = true, h.last
	}
	h.lastTimeMs, h.newestIntact = timeMs, false
}

// noteFirstMembers gives hints to a head that has just got its first members. newest has the stream's newest record, if known.
func (e *eval) noteFirstMembers(h *headRow, newest *storedRecord) {
	h.noteRedaction(h.last)
	if newest != nil {
		e.noteNewest(h, newest.timeMs)
		h.newestIntact = h.hinted && newest.state != recordRedacted && !newest.quiet
	}
}

// noteLoaded updates the hints of a head that a load has made, or meets again.
func (l *loader) noteLoaded(k streamKeys, s *vipkvpb.LoadedStream, h *headRow) error {
	n := len(s.Records)
	switch {
	case s.Head == nil:
	case n == 0 || s.Records[n-1].State == recordRedacted: // a repeated load may have redacted it
		h.newestIntact = false
	case h.version == 0 && h.members > 0:
		earlier, err := l.stored(k.record(h.last))
		if err != nil || earlier.ts != 0 {
			return err
		}
		l.noteFirstMembers(h, &storedRecord{timeMs: s.Records[n-1].TimeMs, quiet: s.Records[n-1].Quiet})
	}
	return nil
}

// storedNewest returns the newest record, or nil if it is truncated.
func (e *eval) storedNewest(s streamKeys, h *headRow) (*storedRecord, error) {
	if h.last < max(h.floor, 1) {
		return nil, nil
	}
	f, err := e.lookup(s.record(h.last), 0) // in the tail range (I5)
	if err != nil || f.ts == 0 || f.kind != kindRecord {
		return nil, err
	}
	rec, err := recordOf(&f)
	return &rec, err
}

// noteRedaction notes that records up to seq are redacted, or may be from now on.
func (h *headRow) noteRedaction(seq uint64) {
	if h.stateBytes != 0 {
		h.recalledUpTo = max(h.recalledUpTo, seq)
	}
	h.noteUncounted(seq)
}

// noteUncounted notes that records up to seq may count in no badge.
func (h *headRow) noteUncounted(seq uint64) {
	h.redactedUpTo, h.newestIntact = max(h.redactedUpTo, seq), h.newestIntact && seq < h.last
}

// maybeRedacted returns Conversation.maybe_redacted.
func maybeRedacted(h *headRow, m *vipkvpb.Member) bool {
	if changesBadge(h, m) {
		return true
	}
	if h.newestIntact && unread(h, m) <= 1 {
		return false
	}
	return h.last > hiddenUpTo(h, m) && (!h.hinted || h.redactedUpTo > h.last-max(unread(h, m), 1))
}

// lacksLastTime reports whether only the newest record can tell its original time.
func (h *headRow) lacksLastTime() bool { return !h.hinted && h.originalTimes && h.floor <= h.last }

// lastTime returns HeadResponse.last_time_ms.
func (e *eval) lastTime(s streamKeys, h *headRow) (int64, error) {
	if !h.lacksLastTime() {
		return h.lastTimeMs, nil
	}
	rec, err := e.storedNewest(s, h)
	if rec == nil {
		return 0, cmp.Or(err, errMissingRecord(h.last))
	}
	return rec.timeMs, err
}

// InboxOrder returns the number by which a conversation is listed, the greatest first. It is the time of the preview, or of the
// newest record if preview is nil, on the scale of versions.
func InboxOrder(h *vipkvpb.HeadResponse, preview *vipkvpb.Record) uint64 {
	timeMs, appended := h.GetLastTimeMs(), h.GetLastVersion()
	if preview != nil && preview.Seq != h.GetLastSeq() {
		timeMs, appended = preview.TimeMs, cmp.Or(preview.AppendedVersion, preview.Version)
	}
	return cmp.Or(uint64(proto.MakeTimestamp(timeMs, 0)), appended)
}
