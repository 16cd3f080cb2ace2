package online

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestCursorStaysUnlessTheSameVersionMovesIt(t *testing.T) {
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
		"a send": {[]*vipkvpb.Change{own, cursor("a", "ada", 5, 10)}, false},
		"a send among others": {[]*vipkvpb.Change{own, record("bob", 6, 10), cursor("a", "ada", 5, 10), cursor("a", "bob", 6, 10),
			record("cy", 7, 11)}, false},
		"no sender":               {[]*vipkvpb.Change{record("", 5, 10)}, false},
		"no record":               {[]*vipkvpb.Change{cursor("a", "ada", 5, 10)}, false},
		"an import":               {[]*vipkvpb.Change{own, record("ada", 6, 10)}, true},
		"another user's cursor":   {[]*vipkvpb.Change{own, cursor("a", "bob", 5, 10)}, true},
		"another stream's cursor": {[]*vipkvpb.Change{own, cursor("b", "ada", 5, 10)}, true},
		"a cursor before it":      {[]*vipkvpb.Change{own, cursor("a", "ada", 4, 10)}, true},
		"a later cursor":          {[]*vipkvpb.Change{own, cursor("a", "ada", 5, 11)}, true},
	} {
		if got := cursorStays(c.changes[0], c.changes[1:]); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
