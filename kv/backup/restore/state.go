package restore

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Sink takes a tenant's state: its keys in order, then its streams in order, each as its records, its head, its own
// annotation if it has one, and its members in order. A record comes with its annotations. *load.Loader is one.
type Sink interface {
	Key(item *vipkvpb.Item) error
	Record(stream []byte, rec *vipkvpb.Record) error
	Head(stream []byte, head *vipkvpb.HeadResponse) error
	Annotation(stream []byte, a *vipkvpb.Annotation) error
	Member(stream []byte, m *vipkvpb.Member) error
}

// state is a tenant at one timestamp, as the runs that lead there.
type state struct {
	at uint64
	// fullAt is the timestamp of the full run. The rows of all other runs have later versions. It may be 0 without such runs.
	fullAt uint64
	// runs returns a section of each run, the oldest run first.
	runs     func(vipkvpb.BackupSection) []pages
	redacted redactions
	erased   erasures
	doubts   doubts
	// broken, if set, gets each stream that lacks records. Otherwise such a stream is an error.
	broken func(*BrokenStreamError)
	// skipped has the names of the streams that the sink does not get.
	skipped map[string]bool
}

// BrokenStreamError means that a stream lacks records above its floor, as after a recovery by 0.3.0 that had lost one of
// its ranges.
type BrokenStreamError struct {
	Stream      []byte
	First, Last uint64 // the first gap
}

func (e *BrokenStreamError) Error() string {
	return fmt.Sprintf("stream %q is broken: records %d to %d are missing", e.Stream, e.First, e.Last)
}

func (s state) copyTo(sink Sink) error {
	keys := newMerge(s.runs(vipkvpb.BackupSection_BACKUP_SECTION_KEYS), s.at)
	for row := keys.newest(); row != nil; row = keys.newest() {
		expired := row.ExpiresMs != 0 && row.ExpiresMs <= proto.Timestamp(s.at).Physical()
		if row.Kind != vipkvpb.ChangeKind_CHANGE_KIND_PUT || expired {
			continue
		}
		if err := sink.Key(&vipkvpb.Item{Key: row.Key, Value: row.Value, Version: row.Version, ExpiresMs: row.ExpiresMs}); err != nil {
			return err
		}
	}
	if keys.err != nil {
		return keys.err
	}
	return s.copyStreams(sink)
}

// withoutBroken reads all streams once. It returns the broken ones, and a state that lacks them.
func (s state) withoutBroken() (rest state, broken []*BrokenStreamError, err error) {
	rest = s
	rest.skipped = map[string]bool{}
	s.broken = func(e *BrokenStreamError) { broken, rest.skipped[string(e.Stream)] = append(broken, e), true }
	err = s.copyStreams(discard{})
	return rest, broken, err
}

type discard struct{}

func (discard) Key(*vipkvpb.Item) error                      { return nil }
func (discard) Record([]byte, *vipkvpb.Record) error         { return nil }
func (discard) Head([]byte, *vipkvpb.HeadResponse) error     { return nil }
func (discard) Annotation([]byte, *vipkvpb.Annotation) error { return nil }
func (discard) Member([]byte, *vipkvpb.Member) error         { return nil }

func (s state) copyStreams(sink Sink) error {
	heads := newMerge(s.runs(vipkvpb.BackupSection_BACKUP_SECTION_HEADS), s.at)
	records := newMerge(s.runs(vipkvpb.BackupSection_BACKUP_SECTION_RECORDS), s.at)
	members := newMerge(s.runs(vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS), math.MaxUint64)
	for {
		next := heads.peek()
		if record := records.peek(); next == nil || record != nil && bytes.Compare(record.Key, next.Key) < 0 {
			next = record
		}
		if err := cmp.Or(heads.err, records.err, members.err); err != nil || next == nil {
			return err
		}
		if err := s.copyStream(next.Key, heads, records, members, sink); err != nil {
			return err
		}
	}
}

// copyStream passes all rows of a stream. If the stream exists at the timestamp, it gives the stream to the sink.
func (s state) copyStream(name []byte, heads, records, members *merge, sink Sink) error {
	head, deletedAt := &vipkvpb.HeadResponse{}, uint64(0)
	for ; heads.isAt(name); heads.skip() {
		switch row := heads.peek(); row.Kind {
		case vipkvpb.ChangeKind_CHANGE_KIND_TRUNCATE:
			head.Exists, head.FloorSeq, head.LastSeq = true, row.FloorSeq, row.FloorSeq-1
		case vipkvpb.ChangeKind_CHANGE_KIND_RETAIN:
			head.KeepSet, head.KeepMs = true, row.KeepMs
		case vipkvpb.ChangeKind_CHANGE_KIND_DELETE_STREAM:
			head, deletedAt = &vipkvpb.HeadResponse{}, row.Version
		}
	}
	skip := s.skipped[string(name)]
	var own *vipkvpb.Annotation
	for heads.err == nil && records.isAt(name) {
		oldest := records.peek().Version
		row := records.newest()
		if a := row.GetAnnotation(); a != nil && a.Seq == 0 {
			own = s.annotationOf(row, deletedAt)
		}
		rec := row.GetRecord()
		if skip || rec == nil || rec.Seq < head.FloorSeq || appendedAt(rec) <= deletedAt || s.goneBeforeFull(rec, oldest) {
			continue
		}
		if !head.Exists {
			if head.Exists, head.FloorSeq = true, 1; deletedAt != 0 {
				head.FloorSeq = rec.Seq // the numbers of a deleted stream may continue
			}
		}
		if next := max(head.LastSeq+1, head.FloorSeq); rec.Seq != next {
			gap := &BrokenStreamError{Stream: name, First: next, Last: rec.Seq - 1}
			if skip = true; s.broken == nil {
				return gap
			}
			s.broken(gap)
			continue
		}
		head.LastSeq, head.LastVersion = rec.Seq, appendedAt(rec)
		s.applyLater(name, rec)
		if rec.Annotations = s.annotationsOf(name, rec.Seq, deletedAt, records); records.err != nil {
			return records.err // a repeated load would not complete the record's annotations
		}
		if err := sink.Record(name, rec); err != nil {
			return err
		}
	}
	if err := cmp.Or(heads.err, records.err); err != nil || skip || !head.Exists {
		return err
	}
	if err := sink.Head(name, head); err != nil {
		return err
	}
	if own != nil {
		if err := sink.Annotation(name, own); err != nil {
			return err
		}
	}
	return s.copyMembers(name, head.LastSeq, members, sink)
}

// goneBeforeFull reports whether a record was deleted before the full run. oldest is the version of the first row with its number.
//
// An erasure also rewrites the records of deleted streams, so an incremental run may have them. The full run need not show the
// deletion, because garbage collection may remove the stream's head before it is read. But it has every record that existed.
func (s state) goneBeforeFull(rec *vipkvpb.Record, oldest uint64) bool {
	return appendedAt(rec) <= s.fullAt && s.fullAt < oldest
}

// appendedAt returns the timestamp of a record's append.
func appendedAt(rec *vipkvpb.Record) uint64 { return cmp.Or(rec.AppendedVersion, rec.Version) }

// redactions is a set of records. It holds hashes, because the names of streams can be long. If the redacted
// record has lost its sender, the value is its version, and otherwise 0.
type redactions map[[16]byte]uint64

// recordHash includes the time of the append, because a new stream may reuse the name and numbers of a deleted one.
func recordHash(stream []byte, rec *vipkvpb.Record) [16]byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 128), rec.Seq)
	sum := sha256.Sum256(append(binary.BigEndian.AppendUint64(b, uint64(proto.AppendIdentity(proto.Timestamp(appendedAt(rec))))), stream...))
	return [16]byte(sum[:])
}

// find reports whether a record is in the set, and returns its value.
func (r redactions) find(stream []byte, rec *vipkvpb.Record) (found bool, anonymousAt uint64) {
	if len(r) == 0 || rec == nil {
		return false, 0
	}
	anonymousAt, found = r[recordHash(stream, rec)]
	return found, anonymousAt
}

// collect adds the redacted records of a run that were appended up to a timestamp. sameSource is that of package tenant.
func (r redactions) collect(records pages, at uint64, sameSource bool) error {
	return eachRow(records, func(row *vipkvpb.Change) {
		if rec := row.Record; rec.GetState() == vipkvpb.RecordState_RECORD_REDACTED && appendedAt(rec) <= at {
			hash, anonymousAt := recordHash(row.Key, rec), rec.Version
			if rec.Sender != "" || !sameSource {
				anonymousAt = 0
			}
			r[hash] = max(r[hash], anonymousAt)
		}
	})
}
