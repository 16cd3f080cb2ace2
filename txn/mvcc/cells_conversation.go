package mvcc

import (
	"bytes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file describes the cell of a conversation: its head, and unless it is large, its cursors, its sealed states and its
// decrypted members.

// Decrypted is the part of the leader's caches that holds plaintext. It shows the same state as Env.Reader. Its results are
// valid until the next use of either.
type Decrypted interface {
	// Member returns the newest version of a member's row as DecryptMember has returned it; ts is 0 if there is none. If known
	// is false, the caller must read the row itself.
	Member(key []byte) (ts proto.Timestamp, decrypted []byte, known bool)
	// Page returns the value of a PageCell, or nil.
	Page(name []byte) []byte
	// KeepPage offers such a value.
	KeepPage(name, value []byte)
}

// TailRow says what a key is in the cell of its conversation.
type TailRow byte

// The values of TailRow.
const (
	OtherRow TailRow = iota
	HeadRow
	MemberRow
	CursorRow // or a state; both are cached as they are stored
)

// conversationBytesMax has room for about 25 members. Each send rewrites the cell.
const conversationBytesMax = 2 << 10

// ConversationOf returns the conversation's cell that may have a replicated key.
func ConversationOf(key []byte) (Cell, TailRow) {
	prefix, row, _ := splitStreamKey(key)
	cell := Cell{Class: CacheStreams, Length: len(prefix) + 1, Span: true, BytesMax: conversationBytesMax, Conversation: true}
	switch {
	case isRow(row, rowHead):
		return cell, HeadRow
	case !isMemberRow(row):
		return Cell{}, OtherRow
	case row[len(row)-1] == keys.OfMember:
		return cell, MemberRow
	}
	return cell, CursorRow
}

// DecryptMember appends the form in which a version of a member is cached: nothing for a tombstone, and else the plaintext.
func DecryptMember(dst []byte, sealer Sealer, key, stored []byte) (_ []byte, ok bool) {
	f, err := parseStored(0, stored)
	if err != nil || f.kind == kindTombstone {
		return dst, err == nil
	}
	plain, err := sealer.Open(dst, f.meta(key), f.rest)
	if err != nil || f.kind != kindPut || f.hasID || len(plain) == len(dst) || plain[len(dst)] != f.kindByte() {
		return dst, false
	}
	return plain, validMemberValue(plain[len(dst)+1:])
}

// cachedMember is findMember without the store. It sets *m, which must be empty, if found is true.
func (e *eval) cachedMember(m *vipkvpb.Member, key []byte, user string) (found, known bool) {
	if e.Decrypted == nil {
		return false, false
	}
	ts, plain, known := e.Decrypted.Member(key)
	if !known || len(plain) == 0 {
		return false, known
	}
	if setMember(m, user, ts, plain[1:]); len(m.Data) > 0 {
		m.Data = append(e.alloc(len(m.Data)), m.Data...)
	} else {
		m.Data = nil
	}
	return true, true
}

// IsIndexEntry reports whether the newest version of a key in a list of joined streams stands for a stream.
func IsIndexEntry(stored []byte) bool { return len(stored) > 0 && valueKind(stored[0]) == kindPut }

// CachedVersion is the newest version of a key. Its timestamp is 0 if there is none.
type CachedVersion struct {
	Timestamp proto.Timestamp
	Stored    []byte
}

// EntryRows are the rows behind a user's entry in an inbox.
type EntryRows struct {
	Head, Member, Cursor, State CachedVersion
	Decrypted                   bool // Member.Stored is a result of DecryptMember
}

// InboxAnswers is the memory for the entries of an inbox.
type InboxAnswers struct{ all []inboxAnswer }

// Entry returns entry i as an InboxPartRequest would, without a reference to the rows. It returns nil if a row is malformed,
// which such a request then reports, or if the entry needs a record.
func (in InboxAnswers) Entry(i int, sealer Sealer, memberKey []byte, user string, rows EntryRows) *internalpb.InboxEntry {
	a, plain, ok := &in.all[i], rows.Member.Stored, true
	if !rows.Decrypted && rows.Member.Timestamp != 0 {
		plain, ok = DecryptMember(nil, sealer, memberKey, plain)
	}
	if ok && len(plain) == 0 {
		return &a.entry
	}
	h := headRow{version: rows.Head.Timestamp}
	f, err := parseStored(h.version, rows.Head.Stored)
	if !ok || err != nil || f.kind != kindRow || h.parse(f.rest) != nil || h.lacksLastTime() {
		return nil
	}
	var c cursor
	if rows.Cursor.Timestamp != 0 {
		if f, err = parseStored(rows.Cursor.Timestamp, rows.Cursor.Stored); err == nil {
			c, err = cursorOf(&f)
		}
		if err != nil {
			return nil
		}
	}
	if setMember(&a.member, user, rows.Member.Timestamp, plain[1:]); len(a.member.Data) > 0 {
		a.member.Data = bytes.Clone(a.member.Data)
	} else {
		a.member.Data = nil
	}
	state, ok := cachedState(sealer, memberKey, rows.State)
	if !ok {
		return nil
	}
	return a.set(&h, &a.member, c, state)
}

// cachedState opens the state of the member with the given key. It returns nil, true if there is none.
func cachedState(sealer Sealer, memberKey []byte, v CachedVersion) (_ *vipkvpb.MemberState, ok bool) {
	if v.Timestamp == 0 {
		return nil, true
	}
	f, err := parseStored(v.Timestamp, v.Stored)
	if err != nil || f.kind == kindTombstone {
		return nil, err == nil
	}
	key := bytes.Clone(memberKey)
	key[len(key)-1] = keys.OfState
	plain, err := sealer.Open(nil, f.meta(key), f.rest)
	if err != nil || len(plain) == 0 || plain[0] != f.kindByte() {
		return nil, false
	}
	state, err := parseState(&f, plain[1:])
	return state, err == nil
}
