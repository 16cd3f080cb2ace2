package online

import (
	"slices"
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestCursorStaysUnlessAMoveFollows(t *testing.T) {
	record := func(sender string, seq, version uint64) *vipkvpb.Change {
		return &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_APPEND, Key: []byte("a"), Version: version,
			Record: &vipkvpb.Record{Seq: seq, Sender: sender}}
	}
	cursor := func(stream, user string, seq, version uint64) *vipkvpb.Change {
		return &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_CURSOR, Key: []byte(stream), Version: version,
			Member: &vipkvpb.Member{User: user, ReadSeq: seq}}
	}
	own := record("ada", 5, 10)
	for name, c := range map[string]struct {
		changes []*vipkvpb.Change
		want    bool
	}{
		"a send":                    {[]*vipkvpb.Change{own, cursor("a", "ada", 5, 10)}, false},
		"two sends in a round":      {[]*vipkvpb.Change{own, record("ada", 6, 11), cursor("a", "ada", 6, 11), cursor("a", "bob", 6, 12)}, false},
		"no sender":                 {[]*vipkvpb.Change{record("", 5, 10)}, false},
		"an import":                 {[]*vipkvpb.Change{own, record("ada", 6, 10)}, true},
		"another user's cursor":     {[]*vipkvpb.Change{own, cursor("a", "bob", 5, 11)}, true},
		"another stream's cursor":   {[]*vipkvpb.Change{own, cursor("b", "ada", 5, 11)}, true},
		"a cursor before it":        {[]*vipkvpb.Change{own, cursor("a", "ada", 4, 11)}, true},
		"a deleted stream's cursor": {[]*vipkvpb.Change{cursor("a", "ada", 50, 7), own}, true},
	} {
		moves := cursorMoves{changes: c.changes}
		if got := moves.stays(max(0, slices.Index(c.changes, own))); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestASendWhoseCursorIsInALaterRoundCountsAsRead(t *testing.T) {
	for _, imported := range []bool{false, true} {
		own := &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_APPEND, Record: &vipkvpb.Record{Seq: 5, Sender: "ada"}, Imported: imported}
		if moves := (cursorMoves{changes: []*vipkvpb.Change{own}, marked: true}); moves.stays(0) != imported {
			t.Errorf("imported %t: the cursor stays: %t", imported, !imported)
		}
	}
}
