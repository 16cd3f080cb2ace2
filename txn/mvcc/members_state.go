package mvcc

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/memberstate"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the row of a member's private state (see "Private states" in the package comment). Package memberstate has
// the rules of its content.

const (
	// MaxStateBytes limits the states of one stream, because its tail block cannot be split. Any member can add notices to
	// the states of others, so notices stop at noticeBytesMax, and leave the rest to what members set themselves.
	MaxStateBytes  = 32 << 20
	noticeBytesMax = 24 << 20

	// statePadding is the unit of a state's plaintext. Without it, the size of a row would tell which fields are set.
	statePadding = 64
	// statePrice is the estimated size of a state's row, without the names.
	statePrice = 256
	// pageStateBytes is the size of the states from which an answer takes no further member or conversation.
	pageStateBytes = 1 << 20
)

// states is the part of a head that a stream has while any member has a state (gate version.Threads).
type states struct {
	stateBytes uint32 // of their keys and stored versions; if it is 0, no field of this struct is stored
	// recalledUpTo is a number above which no record with a notice is redacted (I19). Unlike hints.redactedUpTo, it ignores
	// quiet records, and all that happened before the first state.
	recalledUpTo uint64
}

const statesBytes = 4 + 8

func (s *states) append(b []byte) []byte {
	if s.stateBytes == 0 {
		return b
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(b, s.stateBytes), s.recalledUpTo)
}

// parseStates is the inverse of states.append. b must have statesBytes.
func parseStates(b []byte) states {
	return states{binary.BigEndian.Uint32(b), binary.BigEndian.Uint64(b[4:])}
}

// stateRow is the state of one member. The zero value, but for key, stands for one that is not stored.
type stateRow struct {
	key     []byte
	version proto.Timestamp
	size    int // of the stored version
	// began is the start timestamp in the header: that of the first state in this membership.
	began proto.Timestamp
	value *vipkvpb.MemberState // nil if it is not stored, or has not been opened
}

// cost returns what the row counts in states.stateBytes.
func (r *stateRow) cost() int {
	if r.version == 0 {
		return 0
	}
	return len(r.key) + r.size
}

// findState finds the state at key without opening it. f is valid until the iterator moves.
func (e *eval) findState(key []byte, h *headRow) (row stateRow, f foundVersion, err error) {
	if row.key = key; h.stateBytes == 0 {
		return row, f, nil
	}
	if f, err = e.lookup(row.key, 0); err == nil && f.ts != 0 && f.kind != kindTombstone {
		row.version, row.size, row.began = f.ts, f.size, f.start
	}
	return row, f, err
}

// openState returns a member's row with the value as it is stored.
func (e *eval) openState(s streamKeys, h *headRow, user string) (stateRow, error) {
	row, f, err := e.findState(s.ofUser(user, keys.OfState), h)
	if err == nil && row.version != 0 {
		row.value, err = e.stateIn(row.key, &f)
	}
	return row, err
}

// stateIn opens a version of the state at key.
func (e *eval) stateIn(key []byte, f *foundVersion) (*vipkvpb.MemberState, error) {
	_, plain, err := e.open(&f.header, key, f.rest)
	if err != nil {
		return nil, err
	}
	return parseState(f, plain)
}

// parseState parses the plaintext in a version of a state. The result does not alias it.
func parseState(f *foundVersion, plain []byte) (*vipkvpb.MemberState, error) {
	value := new(vipkvpb.MemberState)
	n, w := binary.Uvarint(plain)
	if f.kind != kindPut || w <= 0 || n > uint64(len(plain)-w) || value.UnmarshalVT(plain[w:w+int(n)]) != nil {
		return nil, errMalformed("state of a member", plain)
	}
	value.Changed = uint64(f.ts)
	return value, nil
}

// addState sets m.State as its member sees it. m must have its cursor.
func (e *eval) addState(s streamKeys, h *headRow, m *vipkvpb.Member) error {
	if h.stateBytes == 0 {
		return nil
	}
	row, err := e.openState(s, h, m.User)
	showState(h, m, row.value, m.FirstSeq)
	return err
}

// showState sets m.State to what holds of a stored value, which may be nil, without the notices below firstSeq. It takes
// ownership of the value.
func showState(h *headRow, m *vipkvpb.Member, value *vipkvpb.MemberState, firstSeq uint64) {
	if m.State = value; value == nil {
		return
	}
	memberstate.Prune(value, m.ReadSeq, h.floor)
	value.MarkedAtSeq = 0
	value.Notices = slices.DeleteFunc(value.Notices, func(n *vipkvpb.Notice) bool { return n.Seq < firstSeq })
	for _, n := range value.Notices {
		n.MaybeRecalled = n.Seq <= h.recalledUpTo
	}
}

// editState returns a member's row with a value to change, and the member's cursor. What lies below the floor stays until its
// room is needed, because a restore may combine the state with the records from before a truncation.
func (a *appender) editState(user string) (row stateRow, readSeq uint64, err error) {
	c, err := a.readCursor(a.keys, user)
	if err == nil {
		row, err = a.openState(a.keys, &a.h, user)
	}
	if row.value == nil {
		row.value = new(vipkvpb.MemberState)
	}
	memberstate.Prune(row.value, c.seq, 0)
	return row, c.seq, err
}

// sealState returns the next stored version of a row, and by how much that would raise states.stateBytes.
func (e *eval) sealState(row *stateRow) (stored []byte, growth int, err error) {
	row.value.Changed = 0 // the version's timestamp says it
	size := row.value.SizeVT()
	plain := binary.AppendUvarint(make([]byte, 0, size+2*statePadding), uint64(size))
	w := len(plain)
	if _, err := row.value.MarshalToSizedBufferVT(plain[w : w+size]); err != nil {
		return nil, 0, err
	}
	h := header{kind: kindPut, start: cmp.Or(row.began, e.Now)}
	stored, err = e.seal(h.append(nil), &h, row.key, nil, plain[:(w+size+statePadding-1)/statePadding*statePadding])
	return stored, len(row.key) + len(stored) - row.cost(), err
}

// replaceState replaces the only version that a state has in the present membership, and counts it in h.
func (e *eval) replaceState(h *headRow, old *stateRow, stored []byte, at proto.Timestamp) error {
	if old.version >= at {
		return errTimestampOrder(at, old.version)
	}
	if old.version != 0 {
		e.drop(keys.Version(old.key, old.version), old.size)
	}
	e.set(keys.Version(old.key, at), stored)
	h.stateBytes += uint32(len(old.key) + len(stored) - old.cost())
	return nil
}

// endState puts the tombstone of a removal above a member's state, if it has one. The caller writes the head.
func (a *appender) endState(user string, tombstone []byte, commit proto.Timestamp) error {
	if a.h.stateBytes == 0 {
		return nil
	}
	row, _, err := a.findState(a.keys.ofUser(user, keys.OfState), &a.h)
	if row.version != 0 { // a copy from before the removal needs the state
		a.set(keys.Version(row.key, commit), tombstone)
		a.h.stateBytes -= uint32(row.cost())
	}
	return err
}

// eraseState erases what a present member has last set before an erasure. A copy that lacks the erasure may have set the member
// again, which spares the membership, but not its older draft. The caller writes the head.
func (a *appender) eraseState(user string, at proto.Timestamp) error {
	row, err := a.openState(a.keys, &a.h, user)
	if set := proto.Timestamp(row.value.GetVersion()); err != nil || set == 0 || set >= at {
		return err
	}
	memberstate.Erase(row.value)
	stored, _, err := a.sealState(&row)
	if err != nil {
		return err
	}
	a.removes = true
	return a.replaceState(&a.h, &row, stored, a.Now)
}

// changesBadge reports whether a member's state may give it another count or preview than the numbers would.
func changesBadge(h *headRow, m *vipkvpb.Member) bool {
	if m.State == nil || h.last <= hiddenUpTo(h, m) {
		return false
	}
	hidden := m.State.Hidden
	return m.State.UnreadFrom != 0 || len(hidden) > 0 && hidden[len(hidden)-1].Last > h.last-max(unread(h, m), 1)
}
