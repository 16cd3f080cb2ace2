package mvcc

import (
	"bytes"
	"errors"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// RoundWaitMillisMax bounds RoundRequest.wait_ms.
const RoundWaitMillisMax = 5000

// round makes the command one page of a round (see internalpb.RoundRequest). Its span ends after a whole stream, so it
// includes the head, which Replace and Redact latch even if it lies in another range.
func (c *Command) round(r *internalpb.RoundRequest) error {
	if err := validPage(r); err != nil {
		return err
	}
	start, end := RoundSpan(c.Tenant, r)
	if len(r.ResumeKey) > 0 {
		resume := keys.FromRouting(c.Tenant, r.ResumeKey)
		if bytes.Compare(resume, start) < 0 {
			return rpcerr.Invalid("resume_key", "lies before the span")
		}
		start = resume
	}
	if bytes.Compare(start, end) >= 0 || r.To != 0 && r.To < r.From || r.WaitMs > RoundWaitMillisMax {
		return rpcerr.Invalid("round", "has an empty span or interval, or waits too long")
	}
	c.Kind, c.ReadAt, c.Round, c.Spans = KindSnapshot, r.To, r, []Span{{Start: start, End: end}}
	c.run = func(e *eval) (gproto.Message, error) { return e.round(r, span{start, end}) }
	return nil
}

// RoundSpan returns the replicated keys of the plain keys, streams or index keys whose names lie in [r.Start, r.End).
// An empty end is no bound.
func RoundSpan(t proto.TenantID, r *internalpb.RoundRequest) (lo, hi []byte) {
	start, end := r.Start, r.End
	switch {
	case r.Index && len(end) == 0:
		return keys.Index(t, start), keys.Replicated(t, keys.SpaceInternal+1, nil)
	case r.Index:
		return keys.Index(t, start), keys.Index(t, end)
	case !r.Streams:
		return plainSpan(t, start, end)
	case len(end) == 0:
		return keys.StreamPrefix(t, start), keys.Replicated(t, keys.SpaceStreams+1, nil)
	}
	return keys.StreamPrefix(t, start), keys.StreamPrefix(t, end)
}

// NameAt returns the first name of a plain key or stream that has keys at or after a key in routing form. inside is true
// if that name is a stream that may also have keys before it.
func NameAt(routing []byte) (name []byte, inside bool) {
	if routing[0] != byte(keys.SpaceStreams) {
		return routing[1:], false
	}
	for i := 1; i < len(routing); i++ {
		switch {
		case routing[i] != 0:
			name = append(name, routing[i])
		case i+1 == len(routing) || routing[i+1] == 0:
			return name, false
		case routing[i+1] == 1:
			return name, i+2 < len(routing)
		case routing[i+1] < 0xFF:
			return append(name, 0), false
		default:
			name, i = append(name, 0), i+1
		}
	}
	return name, false
}

// HoldsRound reports whether a range that ends at rangeEnd, and holds the start of a round's span, holds all of it.
func (c *Command) HoldsRound(rangeEnd []byte) bool {
	return holdsRound(c.Round, c.Spans[0].End, rangeEnd)
}

func holdsRound(r *internalpb.RoundRequest, spanEnd, rangeEnd []byte) bool {
	if len(rangeEnd) == 0 || bytes.Compare(rangeEnd, spanEnd) >= 0 {
		return true
	}
	next, _ := NameAt(keys.Routing(rangeEnd)) // the range may end between the last stream and spanEnd
	return len(r.End) > 0 && bytes.Compare(next, r.End) >= 0
}

// ChangeBytes returns what a change counts against the limit of a page.
func ChangeBytes(c *vipkvpb.Change) int {
	const overhead = 64 // at least its other fields, encoded
	return overhead + len(c.Key) + len(c.Value) + recordContentBytes(c.Record) + len(c.Member.GetUser()) + len(c.Member.GetData()) +
		len(c.Annotation.GetUser()) + len(c.Annotation.GetValue()) + c.Member.GetState().SizeVT()
}

// roundReader fills one page of a round.
type roundReader struct {
	*eval
	req  *internalpb.RoundRequest
	resp *internalpb.RoundResponse
	iter storage.Iter // may skip the versions outside the round's interval

	limit, bytesLeft int
	work             int  // items visited
	full             bool // the page has ended before the span
	// The page has all changes before lastKey, and those of lastKey up to lastVersion. It never resumes at a key that it
	// has not visited: the head of that key's stream may have an intent, whose records will lie before the key.
	lastKey     []byte
	lastVersion proto.Timestamp

	stream streamKeys // the stream of the current key, with its name and floor
	name   []byte
	floor  uint64

	deletedAt proto.Timestamp // of the stream; set only for its own annotation
}

func (e *eval) round(r *internalpb.RoundRequest, whole span) (*internalpb.RoundResponse, error) {
	if err := e.checkInRange(whole.lo); err != nil {
		return nil, err
	}
	if from := proto.Timestamp(r.From); from != 0 && from < e.SafePoint {
		return nil, belowSafePoint(from, e.SafePoint)
	} else if from > e.Now {
		return nil, rpcerr.Invalid("token", "lies in the future")
	}
	part := e.clip(whole.lo, whole.hi)
	o := storage.IterOptions{MinTS: r.From + 1, MaxTS: uint64(e.Now)}
	if r.Streams {
		o.MaxTS = uint64(keys.NewestVersion) // for the marks of purges
	}
	o.Lower, o.Upper = keys.DataSpan(part.lo, part.hi)
	rr := &roundReader{eval: e, req: r, resp: &internalpb.RoundResponse{To: uint64(e.Now)}}
	rr.limit, rr.bytesLeft = pageLimits(r, defaultScanItems)
	if !e.Recent.Complete || len(e.Recent.Spans) > 0 {
		var err error
		if rr.iter, err = e.Reader.NewIter(o); err != nil {
			return nil, fmt.Errorf("read changes: %w", err)
		}
		if err := errors.Join(rr.read(part), rr.iter.Close()); err != nil {
			return nil, err
		}
	}
	if rr.full {
		rr.resp.ResumeKey, rr.resp.ResumeVersion = keys.Routing(rr.lastKey), uint64(rr.lastVersion)
	} else if !holdsRound(r, whole.hi, e.End) {
		rr.resp.ResumeKey, rr.resp.RangeEnded = bytes.Clone(keys.Routing(e.End)), true
	}
	return rr.resp, nil
}

// read visits the keys of part, or only those that the leader knows to have changed.
func (r *roundReader) read(part span) error {
	spans := []Span{{Start: part.lo, End: part.hi}}
	if r.Recent.Complete {
		spans = r.Recent.Spans
	}
	for _, s := range spans {
		upper := keys.Data(s.End)
		for ok := r.iter.SeekGE(keys.Data(s.Start)); ok && !r.full; {
			k, _ := r.iter.Item()
			if keys.Compare(k, upper) >= 0 {
				break
			}
			if _, ts, _ := keys.ParseData(k); ts != 0 && uint64(ts) <= r.req.From && r.work < maxScanVisits {
				// The engine may have skipped the key too, but cannot do so in memtables. A visit would read its stream's head.
				// A page can end only at a visit.
				ok, r.work = r.iter.NextPrefix(), r.work+1
				continue
			}
			var err error
			if ok, err = r.visit(bytes.Clone(k[:keys.Split(k)])); err != nil {
				return err
			}
			r.full = r.full || ok && r.work >= maxScanVisits
		}
		if r.full {
			break
		}
	}
	return nil
}

// visit adds the changes of the key with the given prefix (keys.Data), on whose first item the iterator stands. Unless
// the page is full, it moves the iterator to a later key. ok is false if there is none.
func (r *roundReader) visit(prefix []byte) (ok bool, err error) {
	key, after := prefix[1:len(prefix)-1], proto.Timestamp(r.req.From)
	if bytes.Equal(keys.Routing(key), r.req.ResumeKey) {
		after = max(after, proto.Timestamp(r.req.ResumeVersion))
	}
	if r.req.Streams {
		if err := r.enterStream(key); err != nil {
			return false, err
		}
	}
	r.work++
	if r.req.Backup == vipkvpb.BackupSection_BACKUP_SECTION_HEADS {
		if ok, handled, err := r.visitHeads(key); handled {
			return ok, err
		}
	}
	if r.req.Streams {
		if ok, handled, err := r.visitMembers(key, after); handled {
			return ok, err
		}
		if row := key[len(r.stream.prefix):]; inAnnotationSet(row) && !r.wantsAnnotations() {
			r.lastKey, r.lastVersion = key, r.Now
			return r.iter.SeekGE(r.stream.pastRecord(decodeSeq(row[1:]))), nil
		} else if isRow(row, keys.RowAnnotation) {
			if r.deletedAt, err = r.lastDeletion(); err != nil {
				return false, err
			}
		} else if isAnnotation(row) {
			if err := r.addErasedAnnotation(key, after); err != nil || r.full {
				return false, err
			}
		}
	}
	f, ok, err := r.newestVersion(prefix)
	switch {
	case err != nil:
		return false, err
	case f.ts <= after:
		if ok && isVersionOf(r.iter, prefix) {
			ok = r.iter.NextPrefix()
		}
	case r.req.From == 0:
		if f.exists(r.Now.Physical()) && (f.kind != kindRow || isMemberRow(key[len(r.stream.prefix):])) {
			err = r.add(key, &f)
		}
		ok = r.iter.NextPrefix()
	default:
		ok, err = r.addVersions(prefix, &f, after)
	}
	if !r.full {
		r.lastKey, r.lastVersion = key, r.Now
	}
	return ok, err
}

// newestVersion moves the iterator to the key's newest version at or below the round's end. If there is none, f.ts is 0, and the
// iterator has left the key.
func (r *roundReader) newestVersion(prefix []byte) (f foundVersion, ok bool, err error) {
	key := prefix[1 : len(prefix)-1]
	for ok = true; ok && isVersionOf(r.iter, prefix); ok = r.iter.SeekGE(keys.Version(key, r.Now)) {
		k, v := r.iter.Item()
		if len(k) == len(prefix) {
			if err := r.checkIntent(key, v, r.Now); err != nil {
				return foundVersion{}, false, err
			}
			continue
		}
		if f, err = parseItem(k, v); err != nil {
			return foundVersion{}, false, err
		}
		if from := proto.Timestamp(r.req.From); r.req.Streams && from != 0 && from < f.purgedAt() {
			return foundVersion{}, false, belowSafePoint(from, f.purgedAt())
		}
		if f.ts <= r.Now { // never true for the mark of a transaction
			return f, true, nil
		}
	}
	return foundVersion{}, ok, nil
}

// addVersions adds the key's versions above after, the oldest first. The iterator stands on the newest one.
func (r *roundReader) addVersions(prefix []byte, newest *foundVersion, after proto.Timestamp) (ok bool, err error) {
	key := prefix[1 : len(prefix)-1]
	only, err := r.change(key, newest) // most keys have one new version, and need no step back
	if err != nil {
		return false, err
	}
	if ok = r.iter.Next(); !ok || !isVersionOf(r.iter, prefix) {
		r.put(key, only)
		return ok, nil
	}
	if f, err := parseItem(r.iter.Item()); err != nil || f.ts <= after {
		r.put(key, only)
		return r.iter.NextPrefix(), err
	}
	for ok = r.iter.SeekLT(keys.Version(key, after)); ok && !r.full; ok = r.iter.Prev() {
		f, err := parseItem(r.iter.Item())
		if err != nil {
			return false, err
		}
		if f.ts == newest.ts {
			r.put(key, only)
			break
		}
		if err := r.add(key, &f); err != nil {
			return false, err
		}
	}
	return r.iter.SeekGE(keys.Data(append(bytes.Clone(key), 0))), nil
}

func (r *roundReader) add(key []byte, f *foundVersion) error {
	c, err := r.change(key, f)
	if err == nil {
		r.put(key, c)
	}
	return err
}

// put adds a change to the page, unless it is nil or the page is full.
func (r *roundReader) put(key []byte, c *vipkvpb.Change) {
	if c == nil {
		return
	}
	n := len(r.resp.Changes)
	if r.bytesLeft -= ChangeBytes(c); n == r.limit || r.bytesLeft < 0 && n > 0 {
		r.full = true
		return
	}
	r.resp.Changes = append(r.resp.Changes, c)
	r.lastKey, r.lastVersion = key, proto.Timestamp(c.Version)
}

// enterStream reads the head of key's stream, before any of its records. So the round meets the intent of an append
// before it passes the place of the append's records.
func (r *roundReader) enterStream(key []byte) error {
	if r.name != nil && bytes.HasPrefix(key, r.stream.prefix) {
		return nil
	}
	prefix, _, ok := splitStreamKey(key)
	if !ok {
		return rpcerr.Integrity("a stored key in the stream space belongs to no stream")
	}
	r.stream, r.name, r.floor = streamKeys{prefix}, streamName(prefix), 0
	if r.checkTailInRange(r.stream) != nil {
		r.resp.UncheckedStream = r.name
		return nil
	}
	if r.req.Backup == vipkvpb.BackupSection_BACKUP_SECTION_HEADS {
		return nil
	}
	head := r.stream.row(rowHead)
	f, err := r.lookup(head, r.Now)
	if err == nil && f.ts == 0 {
		f, err = r.lookupNewest(head)
	}
	if err != nil || f.ts == 0 {
		return err
	}
	var h headRow
	err = h.parse(f.rest)
	switch {
	case err != nil || r.req.Backup == 0:
		r.floor = h.floor
	case r.req.From == 0 && h.floor > 1:
		r.floor, _, err = floorAt(r.it, r.stream, &h, r.Now)
	}
	return err
}

// lookupNewest finds the newest version of a key, whatever its intent says.
func (e *eval) lookupNewest(key []byte) (foundVersion, error) {
	if !e.it.SeekPrefixGE(keys.Version(key, keys.NewestVersion)) {
		return foundVersion{}, nil
	}
	return parseItem(e.it.Item())
}

// change converts a version. It returns nil for one that watchers do not see.
func (r *roundReader) change(key []byte, f *foundVersion) (*vipkvpb.Change, error) {
	if r.req.Streams {
		return r.streamChange(key[len(r.stream.prefix):], f)
	}
	if isJoinedCount(key) {
		return nil, nil
	}
	c := &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_PUT, Key: key[keys.TenantLength+1 : len(key) : len(key)],
		Version: uint64(f.ts), ExpiresMs: f.expiry}
	var err error
	if f.kind == kindTombstone {
		c.Kind, c.ExpiresMs = vipkvpb.ChangeKind_CHANGE_KIND_DELETE, 0
	} else if !r.req.KeysOnly {
		_, c.Value, err = r.open(&f.header, key, f.rest)
	}
	return c, err
}

// streamChange is change for a key of the current stream. row is the key without the stream's prefix.
func (r *roundReader) streamChange(row []byte, f *foundVersion) (*vipkvpb.Change, error) {
	if isMemberRow(row) {
		return r.memberChange(row, f)
	}
	if seq, user, ok := parseAnnotationRow(row); ok {
		return r.annotationChange(seq, string(user), f)
	}
	c := &vipkvpb.Change{Key: r.name, Version: uint64(f.ts)}
	if isRow(row, rowEvents) && r.req.Backup != vipkvpb.BackupSection_BACKUP_SECTION_RECORDS {
		event, err := parseEvent(f)
		switch event.kind {
		case eventTruncate:
			c.Kind, c.FloorSeq = vipkvpb.ChangeKind_CHANGE_KIND_TRUNCATE, event.floor
		case eventRetain:
			c.Kind, c.KeepMs = vipkvpb.ChangeKind_CHANGE_KIND_RETAIN, event.keepMs
		case eventCreate:
			c = nil // the append stands for it
		default:
			if c.Kind, c.FloorSeq = vipkvpb.ChangeKind_CHANGE_KIND_DELETE_STREAM, event.floor; r.req.Backup == 0 {
				c = nil // for watches, the tombstone stands for a deletion
			}
		}
		return c, err
	}
	if len(row) != 1+seqBytes || row[0] != keys.PartRecords || f.purgedAt() != 0 ||
		f.kind == kindTombstone && r.req.Backup != 0 {
		return nil, nil
	}
	seq := decodeSeq(row[1:])
	if f.kind == kindTombstone {
		c.Kind, c.FloorSeq = vipkvpb.ChangeKind_CHANGE_KIND_DELETE_STREAM, seq
		return c, nil
	}
	if c.Truncated = seq < r.floor; c.Truncated && r.req.From == 0 {
		return nil, nil
	}
	var err error
	c.Record, err = r.recordAt(r.stream, seq, f, c.Truncated || r.req.KeysOnly)
	if err == nil && r.req.Backup != 0 && c.Record.State == vipkvpb.RecordState_RECORD_REDACTED {
		c.Record.ErasedBefore, err = erasedBefore(f)
	}
	switch appended := c.Record.GetAppendedVersion(); {
	case f.hasID && c.Record.GetState() == vipkvpb.RecordState_RECORD_REDACTED && r.req.From != 0:
		return nil, nil // what a redaction has left of a Replace
	case appended == 0 || appended == c.Version || r.req.From == 0:
		c.Kind = vipkvpb.ChangeKind_CHANGE_KIND_APPEND
		c.Imported = r.req.Backup == 0 && c.Record.GetSender() != "" && f.rest[1]&(timeFollows|isUntimedImport) != 0
		c.CursorStays = r.req.Backup == 0 && f.rest[1]&senderStayed != 0
	case c.Record.State == vipkvpb.RecordState_RECORD_REPLACED:
		c.Kind = vipkvpb.ChangeKind_CHANGE_KIND_REPLACE
	default:
		c.Kind = vipkvpb.ChangeKind_CHANGE_KIND_REDACT
	}
	return c, err
}

// RecentWrites is what a leader knows of the keys that a round must visit.
type RecentWrites struct {
	// Complete is true if no key outside Spans has an intent, or a version in the round's interval.
	Complete bool
	Spans    []Span // sorted, without overlaps, and within the command's span
}

// RoundWrite is a write of a batch that matters to rounds.
type RoundWrite struct {
	Span                  // the keys on which it shows; an intent lies on the last of them
	At    proto.Timestamp // of a version; 0 for an intent
	Ended bool            // the intent on Span's only key was removed
}

// RoundWrites calls f with the writes of a batch that matter to rounds. The spans do not alias the batch.
func RoundWrites(batch *storage.Batch, f func(key []byte, w RoundWrite)) {
	for op := range batch.Ops {
		key, ts, err := keys.ParseData(op.Key)
		if err != nil || op.Kind == storage.OpDeleteRange || ts > keys.NewestVersion || ts != 0 && op.Kind != storage.OpSet {
			continue
		}
		prefix, row, isStream := splitStreamKey(key)
		if isStream && ts != 0 && len(row) >= 2 && row[0] == keys.PartTail && row[1] != rowEvents && row[1] != rowMembers &&
			row[1] != keys.RowAnnotation || isSummary(row) {
			continue
		}
		end := append(append(make([]byte, 0, len(key)+1), key...), 0)
		w := RoundWrite{Span: Span{Start: end[:len(key)], End: end}, At: ts, Ended: op.Kind == storage.OpDelete}
		if isStream && ts == 0 && !w.Ended { // the intent of an append may turn into records at any moment
			w.Start = bytes.Clone(prefix)
			if in, err := parseIntent(op.Value); err == nil && len(in.version) >= seqBytes {
				w.Start = streamKeys{prefix}.record(decodeSeq(in.version))
			}
		}
		f(key, w)
	}
}
