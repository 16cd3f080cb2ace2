package restore

import (
	"bytes"

	"github.com/vipkv/vipkv/proto/memberstate"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// copyMembers gives the sink the members that a stream has at the timestamp. It passes over the rows of earlier streams.
// rows has all versions, also those after the timestamp.
func (s state) copyMembers(name []byte, lastSeq uint64, rows *merge, sink Sink) error {
	for row := rows.peek(); row != nil && bytes.Compare(row.Key, name) < 0; row = rows.peek() {
		rows.skip()
	}
	for rows.isAt(name) {
		m := s.nextMember(rows)
		if m == nil || rows.err != nil || s.erases(m.User, m.Version) {
			continue
		}
		if m.State != nil { // its row may be older than the cursor, and newer than the records
			if set := m.State.Version; set != 0 && s.erases(m.User, set) { // the member was set again before the erasure was repeated
				memberstate.Erase(m.State)
			}
			memberstate.Prune(m.State, m.ReadSeq, 0)
			memberstate.Clip(m.State, lastSeq)
			m.State.MarkedAtSeq, m.State.Changed = 0, 0
		}
		m.ReadSeq = min(m.ReadSeq, lastSeq)
		if err := sink.Member(name, m); err != nil {
			return err
		}
	}
	return rows.err
}

// nextMember passes all rows of one user in one stream. It returns the member at the timestamp, or nil if the user was
// none. A run has only the last position of a cursor, so the member gets the newest one that belongs to that membership.
// The same goes for its private state.
func (s state) nextMember(rows *merge) (m *vipkvpb.Member) {
	var readSeq, ended uint64 // ended is the version of the first removal after the timestamp
	var private *vipkvpb.MemberState
	first := rows.peek()
	for row := first; row != nil && comparePlace(first, row) == 0; row = rows.peek() {
		switch {
		case ended != 0 && row.Version >= ended: // in one run, all cursors and states follow all members
		case row.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR:
			readSeq = row.Member.GetReadSeq()
		case row.Kind == vipkvpb.ChangeKind_CHANGE_KIND_STATE:
			private = row.Member.GetState()
		case row.Version > s.at:
			if row.Removed {
				ended = row.Version
			}
		case row.Removed:
			m, readSeq, private = nil, 0, nil
		default:
			m = row.Member
		}
		rows.skip()
	}
	if m != nil {
		m.ReadSeq, m.State = readSeq, private
	}
	return m
}
