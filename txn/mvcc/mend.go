package mvcc

import (
	"bytes"
	"cmp"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// This file finds and mends the streams that a recovery from a lost majority has broken. The ranges of a long stream may
// then be empty or of different ages, so I4 and I5 need not hold.

// StreamSurvey finds broken streams. It takes all ranges in key order: for each, call BeginRange, and then Add with
// each of its stored items. It passes over items that it cannot parse, because a recovery must not fail at them. The
// zero value is ready to use.
type StreamSurvey struct {
	// MayDelete is true if the cluster knows deleted streams (gate version.Watches). Otherwise a stream of which nothing
	// is left becomes an empty one.
	MayDelete bool

	current *streamRows // nil outside of a stream
	broken  []*BrokenStream
}

// Seqs is the interval of sequence numbers from First to Last, inclusive.
type Seqs struct{ First, Last uint64 }

// recordRun is an interval of records that are stored.
type recordRun struct {
	Seqs
	appended proto.Timestamp // of the last one
	timeMs   int64           // its original time; 0: none
}

// floorSign is a tombstone on a record's key. It shows that a stream's floor was at least floor at some timestamp.
type floorSign struct {
	floor    uint64
	at       proto.Timestamp
	deletion bool // the stream was deleted there; otherwise records were purged
}

// streamRows is what a survey has seen of one stream.
type streamRows struct {
	keys      streamKeys
	runs      []recordRun
	signs     []floorSign
	seenSeq   uint64 // the record key whose newest version has been seen
	tailStart uint64 // the first sequence number that lies in the tail range; 0 if the stream begins there
	head      headRow
	intent    versionRef // on the head; its key is nil if there is none
	events    []versionRef
	members   []versionRef // with their cursors, and the stream's own annotation
	replyRows []versionRef

	originalTimes bool   // a record has an original time
	marked        bool   // a record has labels or is quiet
	annotated     uint64 // the last record with annotations; 0: none
	labelled      uint64 // the last record with labels; 0: none
}

// BeginRange says that the next items belong to a range that starts at a replicated key.
func (s *StreamSurvey) BeginRange(start []byte) {
	if prefix, part, ok := splitStreamKey(start); ok && len(part) == 1+seqBytes && part[0] == keys.PartRecords {
		s.enter(prefix).tailStart = decodeSeq(part[1:])
	}
}

// Add takes the next engine key and its value. It keeps neither.
func (s *StreamSurvey) Add(engineKey, value []byte) {
	key, ts, err := keys.ParseData(engineKey)
	prefix, part, isStream := splitStreamKey(key)
	if err != nil || !isStream {
		return
	}
	rows := s.enter(prefix)
	ref := func() versionRef { return versionRef{bytes.Clone(engineKey), int64(len(engineKey) + len(value))} }
	if ts == 0 {
		rows.intent = ref()
		return
	}
	f, err := parseStored(ts, value)
	switch {
	case err != nil || f.kind == kindMark:
	case isRow(part, rowEvents):
		rows.events = append(rows.events, ref())
	case inAnnotationSet(part):
		if isSummary(part) {
			rows.annotated = decodeSeq(part[1:])
		}
	case isMemberRow(part), isRow(part, keys.RowAnnotation):
		rows.members = append(rows.members, ref())
	case len(part) == 2+seqBytes && isRow(part[:2], rowReplies):
		rows.replyRows = append(rows.replyRows, ref())
	case isRow(part, rowHead):
		if h := (headRow{version: ts, size: len(value)}); rows.head.version == 0 && h.parse(f.rest) == nil {
			rows.head = h
		}
	case len(part) == 1+seqBytes && part[0] == keys.PartRecords:
		rows.addRecord(decodeSeq(part[1:]), &f)
	}
}

// Broken ends the survey, and returns the broken streams in key order.
func (s *StreamSurvey) Broken() []*BrokenStream {
	s.leave()
	return s.broken
}

func (s *StreamSurvey) enter(prefix []byte) *streamRows {
	if s.current == nil || !bytes.Equal(s.current.keys.prefix, prefix) {
		s.leave()
		s.current = &streamRows{keys: streamKeys{bytes.Clone(prefix)}}
	}
	return s.current
}

func (s *StreamSurvey) leave() {
	if s.current == nil {
		return
	}
	if b := s.current.judge(); b != nil {
		b.Deleted = b.Deleted && s.MayDelete
		s.broken = append(s.broken, b)
	}
	s.current = nil
}

// addRecord takes a version of the key of record seq. The versions of a key come newest first.
func (r *streamRows) addRecord(seq uint64, f *foundVersion) {
	newest := seq != r.seenSeq
	r.seenSeq = seq
	if f.kind == kindTombstone {
		sign := floorSign{floor: seq, at: f.ts, deletion: f.purgedAt() == 0}
		if !sign.deletion {
			sign.floor++
		}
		r.signs = append(r.signs, sign)
		return
	}
	rec, err := recordOf(f)
	if !newest {
		return
	}
	r.originalTimes = r.originalTimes || rec.timeMs != 0
	if r.marked = r.marked || rec.labelled || rec.quiet; rec.labelled {
		r.labelled = seq
	}
	if err != nil {
		rec.appended = f.ts // a damaged record is still there, and reading it reports the damage
	}
	if n := len(r.runs); n > 0 && r.runs[n-1].Last+1 == seq {
		r.runs[n-1].Last, r.runs[n-1].appended, r.runs[n-1].timeMs = seq, rec.appended, rec.timeMs
	} else {
		r.runs = append(r.runs, recordRun{Seqs{seq, seq}, rec.appended, rec.timeMs})
	}
}

// BrokenStream is a stream that violates I4 or I5, together with its repair. No record that is left is given up. Lost
// records at the beginning are truncated, and the others become redacted records without a client id, called stubs.
type BrokenStream struct {
	Tenant proto.TenantID
	Name   []byte
	// HeadLost is true if no head is left. The stream gets a new epoch, and its floor and retention are unknown.
	HeadLost bool
	// Lost are the records that are known to be lost. Records after Last may be lost too.
	Lost []Seqs
	// Floor and Last are the stream's first and last sequence numbers after the repair.
	Floor, Last uint64
	// Deleted is true if the stream does not exist after the repair.
	Deleted bool

	rows     *streamRows
	stubs    []recordRun
	newEpoch bool
}

// judge returns nil if the stream is valid.
func (r *streamRows) judge() *BrokenStream {
	h := &r.head
	if h.version == 0 && len(r.runs) == 0 && r.tailStart <= 1 {
		return nil // the rows that outlive a stream, or the intent of its first append
	}
	b := &BrokenStream{Tenant: keys.TenantOf(r.keys.prefix), Name: streamName(r.keys.prefix), HeadLost: h.version == 0,
		Floor: max(h.floor, 1), rows: r, newEpoch: !h.exists()}
	for _, sign := range r.signs {
		if sign.at > h.version && sign.floor > b.Floor { // the head is older than this range
			b.Floor, b.newEpoch = sign.floor, b.newEpoch || sign.deletion
		}
	}
	b.Last = max(h.last, b.Floor-1)
	if n := len(r.runs); n > 0 {
		b.Last = max(b.Last, r.runs[n-1].Last)
	}
	// The tail range must hold the next record, and also the newest one unless the stream is empty. It was split off at
	// an existing record (SplitPoint).
	if b.Last+1 < r.tailStart || b.Last < r.tailStart && b.Floor <= b.Last {
		b.Last = r.tailStart
	}
	b.findLost()
	b.Deleted = b.Floor > b.Last && b.newEpoch
	if !b.HeadLost && len(b.Lost) == 0 && b.Floor == h.floor && b.keepsOpenRecords() && (h.annotated || r.annotated < b.Floor) {
		return nil
	}
	return b
}

// findLost sets Lost and stubs, and raises Floor to the first record that is left.
func (b *BrokenStream) findLost() {
	next, before := b.Floor, recordRun{} // before ends with the record before next, if that is readable
	lose := func(last uint64) {
		if last < next {
			return
		}
		if b.Lost = append(b.Lost, Seqs{next, last}); before.appended == 0 {
			b.Floor = last + 1
			return
		}
		// A stub has the millisecond of the record before it, because Seek needs the times in order. It must not have the
		// exact time of the lost record: a restore would take it for that record's redaction, and apply it to older backups.
		b.stubs = append(b.stubs, recordRun{Seqs{next, last}, proto.StubTime(before.appended), before.timeMs})
	}
	for _, run := range b.rows.runs {
		if run.Last >= next {
			lose(run.First - 1)
			next, before = run.Last+1, run
		}
	}
	lose(b.Last)
}

// keepsOpenRecords reports whether the head's open records are still the newest ones, and all lie in the tail range.
func (b *BrokenStream) keepsOpenRecords() bool {
	h, n := &b.rows.head, len(b.Lost)
	return b.Last == h.last && max(b.Floor, b.rows.tailStart) <= h.savedSeq+1 && (n == 0 || b.Lost[n-1].Last <= h.savedSeq)
}

// Mending has the inputs and the output of BrokenStream.Mend.
type Mending struct {
	// Now must be above all stored timestamps. Later writes must be at least a millisecond above it.
	Now proto.Timestamp
	// Draw fills b with random bytes for a new epoch.
	Draw func(b []byte)
	// KeepForever exempts a stream whose head is lost from its tenant's default retention, as the head may have done.
	KeepForever bool
	// Write sets an engine key, or deletes it if value is nil. deltaBytes is the change in the size of the key's range.
	Write func(engineKey, value []byte, deltaBytes int64) error
}

// Mend makes the stream valid. It needs no key, because stubs and heads have no envelope.
func (b *BrokenStream) Mend(m Mending) error {
	r, h := b.rows, b.rows.head
	set := func(key []byte, ts proto.Timestamp, value []byte) error {
		k := keys.Version(key, ts)
		return m.Write(k, value, int64(len(k)+len(value)))
	}
	for _, run := range b.stubs {
		stub := storedRecord{state: recordRedacted, appended: run.appended, timeMs: run.timeMs}
		header := header{kind: kindRecord, start: run.appended}
		value := stub.append(header.append(nil))
		for seq := run.First; seq <= run.Last; seq++ {
			if err := set(r.keys.record(seq), run.appended, value); err != nil {
				return err
			}
		}
	}
	for _, ref := range b.obsolete() {
		if err := m.Write(ref.key, nil, -ref.size); err != nil {
			return err
		}
	}
	if !b.keepsOpenRecords() {
		h.savedSeq, h.openBytes = b.Last, 0
	}
	h.originalTimes, h.annotated = h.originalTimes || r.originalTimes, h.annotated || r.annotated >= b.Floor
	h.marked = h.marked || r.marked
	if n := len(r.runs); n > 0 {
		h.lastVersion = max(h.lastVersion, r.runs[n-1].appended)
	}
	h.lastVersion = cmp.Or(h.lastVersion, m.Now)
	if b.newEpoch {
		m.Draw(h.epoch[:])
		h.members, h.memberBytes, h.states = 0, 0, states{}
		if h.keepMs, h.keepIssuedMs = 0, 0; m.KeepForever && !b.Deleted {
			h.keepIssuedMs = 1 // before every request
		}
	}
	h.hints, h.recalledUpTo = hints{}, b.Last // the stubs are redacted, and the newest record may be another
	h.floor, h.last, h.deleted = b.Floor, b.Last, b.Deleted
	header := header{kind: kindRow, start: m.Now}
	if err := b.mendReplyRows(header, func(key, value []byte) error { return set(key, m.Now, value) }); err != nil {
		return err
	}
	return set(r.keys.row(rowHead), m.Now, h.append(header.append(nil)))
}

// obsolete returns what the repair removes: the old head, the events, whose floors may lie among the lost records, and
// an intent that has reserved numbers which the stream has passed. A stream with a new epoch does not inherit the members
// of the old one.
func (b *BrokenStream) obsolete() []versionRef {
	r := b.rows
	list := append([]versionRef{}, r.events...)
	if !b.HeadLost {
		key := keys.Version(r.keys.row(rowHead), r.head.version)
		list = append(list, versionRef{key, int64(len(key) + r.head.size)})
	}
	if b.lacksReplyRows() {
		list = append(list, r.replyRows...)
	}
	dropsMembers := b.newEpoch && len(r.members) > 0
	if dropsMembers {
		list = append(list, r.members...)
	}
	if r.intent.key != nil && (b.Last != r.head.last || dropsMembers) {
		list = append(list, r.intent)
	}
	return list
}
