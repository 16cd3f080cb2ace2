package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	pb "google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// model is a tenant that logs its changes as a backup would hold them.
type model struct {
	now     uint64
	keys    map[string]*vipkvpb.Item
	streams map[string]*modelStream
	log     map[vipkvpb.BackupSection][]*vipkvpb.Change
}

type modelStream struct {
	exists      bool
	floor, last uint64
	keepMs      int64
	records     map[uint64]*vipkvpb.Record
	annotations map[annotationKey]*vipkvpb.Annotation
}

type annotationKey struct {
	seq  uint64
	user string
}

const (
	keysSection    = vipkvpb.BackupSection_BACKUP_SECTION_KEYS
	headsSection   = vipkvpb.BackupSection_BACKUP_SECTION_HEADS
	recordsSection = vipkvpb.BackupSection_BACKUP_SECTION_RECORDS
)

// step makes one random change.
func (m *model) step(r *rand.Rand) {
	m.now++
	name := []string{"a", "a\x00", "ab", "b"}[r.IntN(4)]
	c, section := &vipkvpb.Change{Key: []byte(name), Version: m.now}, headsSection
	s := cmp.Or(m.streams[name], &modelStream{records: map[uint64]*vipkvpb.Record{}})
	m.streams[name] = s
	switch op := r.IntN(20); {
	case op < 2:
		c.Kind, c.Value, section = vipkvpb.ChangeKind_CHANGE_KIND_PUT, fmt.Append(nil, m.now), keysSection
		m.keys[name] = &vipkvpb.Item{Key: c.Key, Value: c.Value, Version: m.now}
	case op == 2:
		c.Kind, section = vipkvpb.ChangeKind_CHANGE_KIND_DELETE, keysSection
		delete(m.keys, name)
	case op < 8 || !s.exists:
		if !s.exists {
			s.last *= r.Uint64N(2) // the numbers of a deleted stream continue, until it is collected
			s.exists, s.floor, s.annotations = true, s.last+1, map[annotationKey]*vipkvpb.Annotation{}
		}
		s.last++
		c.Kind, section = vipkvpb.ChangeKind_CHANGE_KIND_APPEND, recordsSection
		c.Record = &vipkvpb.Record{Seq: s.last, Body: fmt.Append(nil, m.now), Version: m.now}
		s.records[s.last] = c.Record
	case op == 8 && s.floor <= s.last:
		c.Kind, section = vipkvpb.ChangeKind_CHANGE_KIND_REPLACE, recordsSection
		c.Record = &vipkvpb.Record{Seq: s.floor, Body: fmt.Append(nil, m.now), Version: m.now,
			State: vipkvpb.RecordState_RECORD_REPLACED, AppendedVersion: appendedAt(s.records[s.floor])}
		s.records[s.floor] = c.Record
	case op == 9 && s.floor <= s.last:
		s.floor += 1 + r.Uint64N(s.last-s.floor+1)
		c.Kind, c.FloorSeq = vipkvpb.ChangeKind_CHANGE_KIND_TRUNCATE, s.floor
	case op >= 12:
		a := &vipkvpb.AnnotationChange{Deleted: op < 14}
		if s.floor <= s.last && r.IntN(4) > 0 {
			a.Seq, a.User = s.floor+r.Uint64N(s.last-s.floor+1), []string{"", "ada", "bob"}[r.IntN(3)]
		}
		c.Kind, c.Annotation, section = vipkvpb.ChangeKind_CHANGE_KIND_ANNOTATION, a, recordsSection
		if delete(s.annotations, annotationKey{a.Seq, a.User}); !a.Deleted {
			a.Value = fmt.Append(nil, m.now)
			s.annotations[annotationKey{a.Seq, a.User}] = &vipkvpb.Annotation{User: a.User, Value: a.Value, Version: m.now}
		}
	case op == 10:
		s.exists, s.keepMs = false, 0
		c.Kind, c.FloorSeq = vipkvpb.ChangeKind_CHANGE_KIND_DELETE_STREAM, s.last+1
	default:
		s.keepMs = int64(m.now)
		c.Kind, c.KeepMs = vipkvpb.ChangeKind_CHANGE_KIND_RETAIN, s.keepMs
	}
	m.log[section] = append(m.log[section], c)
}

func (m *model) digest() string {
	d := NewDigest()
	for _, name := range slices.Sorted(maps.Keys(m.keys)) {
		_ = d.Key(m.keys[name]) // a hash does not fail
	}
	for _, name := range slices.Sorted(maps.Keys(m.streams)) {
		if s := m.streams[name]; s.exists {
			for seq := s.floor; seq <= s.last; seq++ {
				rec := pb.CloneOf(s.records[seq])
				for _, user := range []string{"", "ada", "bob"} {
					if a := s.annotations[annotationKey{seq, user}]; a != nil {
						rec.Annotations = &vipkvpb.AnnotationSet{Items: append(rec.Annotations.GetItems(), a)}
					}
				}
				_ = d.Record([]byte(name), rec)
			}
			_ = d.Head([]byte(name), &vipkvpb.HeadResponse{FloorSeq: s.floor, LastSeq: s.last, KeepMs: s.keepMs})
			if a := s.annotations[annotationKey{}]; a != nil {
				_ = d.Annotation([]byte(name), a)
			}
		}
	}
	return d.Sum()
}

// runs divides the log into runs of the given length, with pages of three rows. The last page of all ends with last.
func (m *model) runs(length uint64, last error) func(vipkvpb.BackupSection) []pages {
	return func(s vipkvpb.BackupSection) (runs []pages) {
		for from := uint64(0); from < m.now; from += length {
			var rows []*vipkvpb.Change
			for _, c := range m.log[s] {
				if c.Version > from && c.Version <= from+length {
					rows = append(rows, pb.CloneOf(c))
				}
			}
			slices.SortStableFunc(rows, comparePlace)
			runs = append(runs, func() (page []*vipkvpb.Change, err error) {
				if len(rows) == 0 && s == recordsSection && from+length >= m.now {
					return nil, last
				} else if len(rows) == 0 {
					return nil, io.EOF
				}
				n := min(3, len(rows))
				page, rows = rows[:n], rows[n:]
				return page, nil
			})
		}
		return runs
	}
}

func TestMergedRunsGiveTheStateAtEachMoment(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := &model{keys: map[string]*vipkvpb.Item{}, streams: map[string]*modelStream{},
			log: map[vipkvpb.BackupSection][]*vipkvpb.Change{}}
		want := map[uint64]string{}
		for range 180 {
			m.step(r)
			want[m.now] = m.digest()
		}
		length := []uint64{7, 50}[seed%2] // more and fewer runs than decodedRunsMax
		for at, digest := range want {
			d := NewDigest()
			if err := (state{at: at, runs: m.runs(length, io.EOF)}).copyTo(d); err != nil || d.Sum() != digest {
				t.Fatalf("seed %d, moment %d: another state than the model's (error: %v)", seed, at, err)
			}
		}
		lost := errors.New("a frame is lost")
		if err := (state{at: m.now, runs: m.runs(length, lost)}).copyTo(NewDigest()); !errors.Is(err, lost) {
			t.Fatalf("seed %d: got %v, want the error of the frame", seed, err)
		}
	}
}

func TestBrokenStreamIsNamedOrLeftOut(t *testing.T) {
	m := &model{log: map[vipkvpb.BackupSection][]*vipkvpb.Change{}}
	for name, seqs := range map[string][]uint64{"gap": {1, 2, 5}, "whole": {1, 2}, "without its start": {3}} {
		for _, seq := range seqs {
			m.now++
			m.log[recordsSection] = append(m.log[recordsSection],
				&vipkvpb.Change{Key: []byte(name), Version: m.now, Record: &vipkvpb.Record{Seq: seq, Version: m.now}})
		}
	}
	s := &Source{state: func(context.Context) (state, error) { return state{at: m.now, runs: m.runs(2, io.EOF)}, nil }}
	if err := s.Copy(t.Context(), NewDigest()); !errors.As(err, new(*BrokenStreamError)) || !strings.Contains(err.Error(), `"gap"`) {
		t.Errorf("a stream with a gap: %v", err)
	}
	d := NewDigest()
	s.SkipBrokenStreams = true
	if err := s.Copy(t.Context(), d); err != nil || d.Streams != 1 || d.Records != 2 || len(s.BrokenStreams) != 2 {
		t.Errorf("without the broken streams: %+v, left out %v, error %v", d.Counts, s.BrokenStreams, err)
	}
}

func TestErasureDoesNotReviveAStreamThatTheFullRunLacks(t *testing.T) {
	const fullAt = 10
	row := func(name string, seq, appended, version uint64) *vipkvpb.Change {
		return &vipkvpb.Change{Key: []byte(name), Version: version, Record: &vipkvpb.Record{Seq: seq, Version: version, AppendedVersion: appended}}
	}
	m := &model{now: 30, log: map[vipkvpb.BackupSection][]*vipkvpb.Change{recordsSection: {
		row("live", 1, fullAt, fullAt),
		row("live", 1, fullAt, 11), row("room", 1, 1, 12), row("room", 3, 3, 12), // the erasure
		row("room", 1, 21, 21), row("room", 2, 22, 22), // a new stream
	}}}
	for at, want := range map[uint64]string{10: "1 1", 12: "1 1", 21: "2 2", 22: "2 3"} {
		d := NewDigest()
		err := state{at: at, fullAt: fullAt, runs: m.runs(fullAt, io.EOF)}.copyTo(d)
		if got := fmt.Sprint(d.Streams, d.Records); err != nil || got != want {
			t.Errorf("moment %d: got the streams and records %s, want %s (error: %v)", at, got, want, err)
		}
	}
}
