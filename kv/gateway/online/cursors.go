package online

import (
	"bytes"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

type membership struct{ stream, user string }

// cursorMoves finds the read cursors among changes that are ordered by version. A cursor has no past, so a round that is
// read from the store may have only a later move than that of a send, or none yet.
type cursorMoves struct {
	changes []*vipkvpb.Change
	// marked is true if all leaders set Change.imported (gate version.Corrections). The cursors need no search then.
	marked bool
	last   map[membership]*vipkvpb.Change // nil until a record is not followed by its cursor at once
}

// stays returns WatchEvent.cursor_stays for changes[i].
func (m *cursorMoves) stays(i int) bool {
	c := m.changes[i]
	if m.marked {
		return c.Imported || c.CursorStays
	}
	if c.Kind != vipkvpb.ChangeKind_CHANGE_KIND_APPEND || c.Record.Sender == "" || i+1 < len(m.changes) && passes(m.changes[i+1], c) {
		return false
	}
	if m.last == nil {
		m.last = map[membership]*vipkvpb.Change{}
		for _, move := range m.changes {
			if move.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR {
				m.last[membership{string(move.Key), move.Member.User}] = move
			}
		}
	}
	return !passes(m.last[membership{string(c.Key), c.Record.Sender}], c)
}

// passes reports whether move, which may be nil, takes the cursor of an append's sender to its record or beyond.
func passes(move, appended *vipkvpb.Change) bool {
	return move.GetKind() == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR && move.Version >= appended.Version && bytes.Equal(move.Key, appended.Key) &&
		move.Member.User == appended.Record.Sender && move.Member.ReadSeq >= appended.Record.Seq
}
