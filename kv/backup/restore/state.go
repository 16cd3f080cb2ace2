package restore

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Sink takes a tenant's state: its keys in order, then its streams in order, each as its records and then its head.
// *load.Loader is one.
type Sink interface {
	Key(item *vipkvpb.Item) error
	Record(stream []byte, rec *vipkvpb.Record) error
	Head(stream []byte, head *vipkvpb.HeadResponse) error
}

// state is a tenant at one timestamp, as the runs that lead there.
type state struct {
	at uint64
	// runs returns a section of each run, the oldest run first.
	runs     func(vipkvpb.BackupSection) []pages
	redacted redactions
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
	heads := newMerge(s.runs(vipkvpb.BackupSection_BACKUP_SECTION_HEADS), s.at)
	records := newMerge(s.runs(vipkvpb.BackupSection_BACKUP_SECTION_RECORDS), s.at)
	for {
		next := heads.peek()
		if record := records.peek(); next == nil || record != nil && bytes.Compare(record.Key, next.Key) < 0 {
			next = record
		}
		if err := cmp.Or(heads.err, records.err); err != nil || next == nil {
			return err
		}
		if err := s.copyStream(next.Key, heads, records, sink); err != nil {
			return err
		}
	}
}

// copyStream passes all rows of a stream. If the stream exists at the timestamp, it gives the stream to the sink.
func (s state) copyStream(name []byte, heads, records *merge, sink Sink) error {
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
	for heads.err == nil && records.isAt(name) {
		rec := records.newest().GetRecord()
		if rec == nil || rec.Seq < head.FloorSeq || appendedAt(rec) <= deletedAt {
			continue
		}
		if !head.Exists {
			if head.Exists, head.FloorSeq = true, 1; deletedAt != 0 {
				head.FloorSeq = rec.Seq // the numbers of a deleted stream may continue
			}
		}
		head.LastSeq, head.LastVersion = rec.Seq, appendedAt(rec)
		if s.redacted.has(name, rec) {
			rec.State, rec.Body, rec.AppendedVersion = vipkvpb.RecordState_RECORD_REDACTED, nil, appendedAt(rec)
		}
		if err := sink.Record(name, rec); err != nil {
			return err
		}
	}
	if err := cmp.Or(heads.err, records.err); err != nil || !head.Exists {
		return err
	}
	return sink.Head(name, head)
}

// appendedAt returns the timestamp of a record's append.
func appendedAt(rec *vipkvpb.Record) uint64 { return cmp.Or(rec.AppendedVersion, rec.Version) }

// redactions is a set of records. It holds hashes, because the names of streams can be long.
type redactions map[[16]byte]struct{}

// recordHash includes the time of the append, because a new stream may reuse the name and numbers of a deleted one.
func recordHash(stream []byte, rec *vipkvpb.Record) [16]byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 128), rec.Seq)
	sum := sha256.Sum256(append(binary.BigEndian.AppendUint64(b, appendedAt(rec)), stream...))
	return [16]byte(sum[:])
}

func (r redactions) has(stream []byte, rec *vipkvpb.Record) bool {
	if len(r) == 0 {
		return false
	}
	_, found := r[recordHash(stream, rec)]
	return found
}

// collect adds the redacted records of a run that were appended up to a timestamp.
func (r redactions) collect(records pages, at uint64) error {
	c := &cursor{next: records}
	for {
		if err := c.advance(); err != nil || c.row == nil {
			return err
		}
		if rec := c.row.Record; rec.GetState() == vipkvpb.RecordState_RECORD_REDACTED && appendedAt(rec) <= at {
			r[recordHash(c.row.Key, rec)] = struct{}{}
		}
	}
}
