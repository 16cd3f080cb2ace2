package mvcc

import (
	"bytes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Truncations returns a plan for each stream in which the most recent step has found garbage. The plans only delete
// garbage and leave the floor unchanged. The caller runs them after Purges and before the next step, and calls
// DiscardProgress if one fails.
func (w *Walk) Truncations() []*TruncatePlan { return w.streams }

// DiscardProgress discards this walk's progress, so that the range's next walk revisits the same keys.
func (w *Walk) DiscardProgress() { w.cleanUpTo = min(w.cleanUpTo, w.since) }

// stream plans a truncation if a stream has changed since the previous walk and has garbage. There are two kinds of
// garbage: expired id blocks, which would otherwise remain until the next append, and records that were
// truncated at or below the safe point.
func (s *sweep) stream(k streamKeys) error {
	key := k.row(rowHead)
	if !s.all.SeekGE(keys.Version(key, keys.NewestVersion)) {
		return nil
	}
	item, value := s.all.Item()
	if !bytes.Equal(item[:keys.Split(item)], keys.Data(key)) {
		return nil // the stream does not exist yet
	}
	f, err := parseItem(item, value)
	if err != nil || f.ts <= s.since {
		return err
	}
	var h headRow
	if err := h.parse(f.rest); err != nil {
		return err
	}
	floor, changed, err := floorAt(s.all, k, &h, s.safe)
	if err != nil {
		return err
	}
	removable := h.deleted && !changed && bytes.Compare(k.record(1), s.start) >= 0 && !s.pairingOf(key).Journalled()
	if removable {
		s.removesStream = true
		s.cleanUpTo = min(s.cleanUpTo, f.ts-1) // with many records, the head goes only in the next walk
	}
	if removable || h.idsExpired(s.safe) || s.mayHaveRecordsBelow(k, floor) {
		s.streams = append(s.streams, &TruncatePlan{tenant: keys.TenantOf(key), purgeAt: s.safe,
			req: &vipkvpb.TruncateRequest{Stream: streamName(k.prefix), BeforeSeq: 1}})
		s.mustRecord = true
	}
	if h.blockBytes > 0 && f.ts <= s.safe && !h.idsExpired(s.safe) {
		expiry := h.lastVersion.Physical() + rememberMillis + 1
		s.expiring = s.expiring.add(expiry, s.safe.Physical(), uint64(h.blockBytes))
		s.mustRecord = true
	}
	return nil
}

// mayHaveRecordsBelow reports whether the stream may still have records below the floor. If the stream begins in an
// earlier range, which this walk cannot read, it assumes that such records exist.
func (s *sweep) mayHaveRecordsBelow(k streamKeys, floor uint64) bool {
	if floor <= 1 {
		return false
	}
	if bytes.Compare(k.record(1), s.start) < 0 {
		return true
	}
	if !s.all.SeekGE(keys.Data(k.record(1))) {
		return false
	}
	first, _ := s.all.Item()
	return keys.Compare(first, keys.Data(k.record(floor))) < 0
}

// idsExpired reports whether the stream has id blocks, and all ids in them have expired.
func (h *headRow) idsExpired(now proto.Timestamp) bool {
	return h.blockBytes > 0 && !remembered(h.lastVersion.Physical(), now)
}

// rangeDeleteIDBytes is the total size of id blocks above which they are removed with a single span deletion instead of
// one by one. A block is about 1 KiB.
const rangeDeleteIDBytes = rangeDeleteMin << 10

// dropExpiredIDs deletes all id blocks if all their ids have expired. The head's new version invalidates the window.
func (a *appender) dropExpiredIDs() error {
	if !a.h.idsExpired(a.Now) {
		return nil
	}
	if err := a.dropIDs(); err != nil {
		return err
	}
	return a.writeHead(a.keys, &a.h)
}

// dropIDs deletes all id blocks.
func (a *appender) dropIDs() error {
	lower, upper := keys.DataSpan(a.keys.row(rowIDs), a.keys.row(rowIDs+1))
	drop := func(k, v []byte) error { a.drop(k, len(v)); return nil }
	if a.h.blockBytes >= rangeDeleteIDBytes {
		a.batch.DeleteRange(lower, upper)
		a.delta -= a.h.blockBytes
	} else if err := a.each(lower, upper, drop); err != nil {
		return err
	}
	a.h.blockBytes = 0
	return nil
}

// recordsPerVisit is the number of plain records that a step passes for the price of one key.
const recordsPerVisit = 32

// streamCandidate returns the next key of a stream that may have garbage: an amended record, a member, the events, or
// the head. s.fresh stands on a key of the stream, at or before its head.
func (s *sweep) streamCandidate(k streamKeys) []byte {
	events, head := k.row(rowEvents), k.row(rowHead)
	for passed := 1; ; passed++ {
		item, v := s.fresh.Item()
		key, ts, _ := keys.ParseData(item)
		if bytes.Compare(key, events) > 0 {
			return head
		}
		if passed%recordsPerVisit == 0 {
			s.keyCount++
		}
		if !isPlainRecord(v) || s.limitReached() {
			return bytes.Clone(key)
		}
		if s.since < ts && ts <= s.safe {
			s.versionsSeen++
		}
		if !s.fresh.Next() {
			return head
		}
	}
}

// isPlainRecord reports whether a stored value is a record as it was appended. Such a version replaces no other.
func isPlainRecord(v []byte) bool {
	h, rest, err := parseVersion(v)
	return err == nil && h.kind == kindRecord && len(rest) > 0 && rest[0]&^stateLabelled == recordAppended
}
