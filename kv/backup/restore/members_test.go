package restore

import (
	"errors"
	"fmt"
	"io"
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// lastMember is a Sink that keeps the last member.
type lastMember struct {
	discard
	seen  string
	state *vipkvpb.MemberState
}

func (l *lastMember) Member(_ []byte, m *vipkvpb.Member) error {
	l.seen, l.state = fmt.Sprintf("set at %d, read %d", m.Version, m.ReadSeq), m.State
	return nil
}

// The stream gets record n at the timestamp n, up to 9. The user is set at 3, removed at 5, and set again at 7.
func TestCursorBelongsToTheMembershipAtTheMoment(t *testing.T) {
	for at, want := range map[uint64]string{2: "", 3: "set at 3, read 3", 4: "set at 3, read 3", 5: "", 6: "", 7: "set at 7, read 7", 9: "set at 7, read 8"} {
		m := &model{now: 9, log: map[vipkvpb.BackupSection][]*vipkvpb.Change{}}
		for n := uint64(1); n <= m.now; n++ {
			m.log[recordsSection] = append(m.log[recordsSection], &vipkvpb.Change{Key: []byte("s"), Version: n, Record: &vipkvpb.Record{Seq: n, Version: n}})
		}
		row := func(kind vipkvpb.ChangeKind, version, readSeq uint64) *vipkvpb.Change {
			return &vipkvpb.Change{Kind: kind, Key: []byte("s"), Version: version, Removed: version == 5,
				Member: &vipkvpb.Member{User: "ada", Version: version, ReadSeq: readSeq}}
		}
		const member, cursor = vipkvpb.ChangeKind_CHANGE_KIND_MEMBER, vipkvpb.ChangeKind_CHANGE_KIND_CURSOR
		m.log[vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS] = []*vipkvpb.Change{
			row(member, 3, 0), row(cursor, 4, 3), row(member, 5, 0), row(member, 7, 0), row(cursor, 9, 8)}
		got := &lastMember{}
		if err := (state{at: at, runs: m.runs(4, io.EOF)}).copyTo(got); err != nil || got.seen != want {
			t.Errorf("at %d: got %q, want %q: %v", at, got.seen, want, err)
		}
	}
}

// One run has all versions of a member, and then those of its cursor, with 0 for a removal.
func TestCursorsOfOneRun(t *testing.T) {
	cursor := func(version, seq uint64) *vipkvpb.Change {
		return &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_CURSOR, Version: version, Member: &vipkvpb.Member{ReadSeq: seq}}
	}
	for at, want := range map[uint64]uint64{1: 20, 2: 20, 4: 0, 6: 70} {
		rows := []*vipkvpb.Change{{Version: 1, Member: &vipkvpb.Member{}}, {Version: 3, Removed: true}, {Version: 4, Member: &vipkvpb.Member{}},
			{Version: 5, Removed: true}, {Version: 6, Member: &vipkvpb.Member{}}, cursor(2, 20), cursor(3, 0), cursor(5, 0), cursor(7, 70)}
		run := func() (page []*vipkvpb.Change, err error) {
			if page, rows = rows, nil; page == nil {
				err = io.EOF
			}
			return page, err
		}
		if got := (state{at: at}).nextMember(newMerge([]pages{run}, 9)); got == nil || got.ReadSeq != want {
			t.Errorf("at %d: got %v, want the cursor %d", at, got, want)
		}
	}
}

// The user sends record 1, is erased at 2, and sends record 3 to a copy. A replacement repeats the erasure there at 5.
func TestKnownErasureKeepsItsTime(t *testing.T) {
	m := &model{now: 4, log: map[vipkvpb.BackupSection][]*vipkvpb.Change{}}
	first := &vipkvpb.Record{Seq: 1, Version: 1, Sender: "ada"}
	m.log[recordsSection] = []*vipkvpb.Change{{Key: []byte("s"), Version: 1, Record: first}}
	for known, want := range map[uint64]uint64{2: 2, 0: 6} {
		s := state{at: 4, runs: m.runs(4, io.EOF), erased: erasures{"ada": known}, redacted: redactions{recordHash([]byte("s"), first): 5}}
		if backdated, err := s.inferErasures(); err != nil || backdated || s.erased["ada"] != want {
			t.Errorf("with an erasure known at %d: got %d, want %d: %v", known, s.erased["ada"], want, err)
		}
	}
}

// The user annotates at 2. The erasure begins at 3 or 5, and writes at 6. The run that ends at 4 is read after that.
func TestErasureThatOvertakesARunReachesAnnotations(t *testing.T) {
	const members = vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS
	m := &model{now: 4, log: map[vipkvpb.BackupSection][]*vipkvpb.Change{
		recordsSection: {{Key: []byte("s"), Version: 1, Record: &vipkvpb.Record{Seq: 1, Version: 1}},
			{Key: []byte("s"), Version: 2, Annotation: &vipkvpb.AnnotationChange{Seq: 1, User: "ada", Value: []byte("x")}},
			{Key: []byte("s"), Version: 2, Annotation: &vipkvpb.AnnotationChange{Seq: 1, User: "bob", Value: []byte("y")}}},
		members: {{Key: []byte("s"), Version: 4, Removed: true, Erased: true, Member: &vipkvpb.Member{User: "ada"}}}}}
	for _, began := range []uint64{3, 5} {
		m.log[members][0].Member.Version = began
		s, d := state{at: 4, runs: m.runs(2, io.EOF), erased: erasures{}}, NewDigest()
		if err := errors.Join(s.erased.collectOvertaking(s.runs(members)[1], 4), s.copyTo(d)); err != nil || d.Annotations != 1 {
			t.Errorf("erasure from %d: %d annotations, want 1: %v", began, d.Annotations, err)
		}
	}
}

// The user writes a draft at 3. A copy that lacks the erasure sets the member again at 5.
func TestErasureReachesTheStateOfAMemberWhoStays(t *testing.T) {
	for erasedAt, want := range map[uint64]string{2: "draft", 4: ""} {
		m := &model{now: 5, log: map[vipkvpb.BackupSection][]*vipkvpb.Change{
			recordsSection: {{Key: []byte("s"), Version: 1, Record: &vipkvpb.Record{Seq: 1, Version: 1}}},
			vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS: {
				{Kind: vipkvpb.ChangeKind_CHANGE_KIND_STATE, Key: []byte("s"), Version: 3,
					Member: &vipkvpb.Member{User: "ada", State: &vipkvpb.MemberState{Data: []byte("draft"), Version: 3}}},
				{Kind: vipkvpb.ChangeKind_CHANGE_KIND_MEMBER, Key: []byte("s"), Version: 5, Member: &vipkvpb.Member{User: "ada", Version: 5}}}}}
		got := &lastMember{}
		err := (state{at: 5, runs: m.runs(4, io.EOF), erased: erasures{"ada": erasedAt}}).copyTo(got)
		if err != nil || got.state == nil || string(got.state.Data) != want {
			t.Errorf("after an erasure at %d, the state is %v: %v", erasedAt, got.state, err)
		}
	}
}
