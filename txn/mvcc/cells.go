package mvcc

import (
	"bytes"

	"github.com/vipkv/vipkv/proto/keys"
)

// This file says which rows a leader may keep in memory (package rowcache), and in which units.

// CacheClass names one of the leader's caches of rows.
type CacheClass byte

// The classes.
const (
	NoCache      CacheClass = iota
	CachePlain              // plain keys
	CacheStreams            // heads, members, cursors, receipts, single records, annotations, and the lists of joined streams
	CachePages              // the latest pages of streams, which the commands with CacheStreams use
)

// Cell describes a set of replicated keys that are cached together: all of them, or none.
type Cell struct {
	Class CacheClass
	// Length is the length of the cell's name, which is a prefix of each of its keys.
	Length int
	// Span is true if the cell has all keys that begin with its name, whose last byte is then below 0xFF. Otherwise the
	// name is its only key.
	Span bool
	// BytesMax, if not 0, is the size above which the cell is not worth caching.
	BytesMax int
	// Trim, if set, returns the beginning of a stored value, which is all that a reader of the whole cell needs. Lookups
	// of single keys do not use such a cell.
	Trim func(stored []byte) []byte
	// Sparse is true if a reader of the whole cell needs no deleted keys. It requires Trim.
	Sparse bool
	// Conversation is true for a result of ConversationOf.
	Conversation bool
}

// Omits reports whether the cell leaves out a key with this newest version.
func (c Cell) Omits(stored []byte) bool {
	return c.Sparse && len(stored) > 0 && valueKind(stored[0]) == kindTombstone
}

// receiptsBytesMax is the size of a few receipts. Most streams have none, and their empty cell spares each append a seek.
const receiptsBytesMax = 512

// annotationsBytesMax has room for about 20 reactions to a record. Each of them rewrites the cell.
const annotationsBytesMax = 2 << 10

// CellOf returns the cell of a replicated key. Its class is NoCache if there is none. ConversationOf goes before it.
func CellOf(key []byte) Cell {
	if len(key) > keys.TenantLength && key[keys.TenantLength] == byte(keys.SpacePlain) {
		return Cell{Class: CachePlain, Length: len(key)}
	}
	if n, ok := joinedLength(key); ok {
		return Cell{Class: CacheStreams, Length: n, Span: true, Trim: headerOf, Sparse: true}
	}
	prefix, row, _ := splitStreamKey(key)
	switch {
	case len(row) == 1+seqBytes && row[0] == keys.PartRecords, isRow(row, keys.RowAnnotation):
		return Cell{Class: CacheStreams, Length: len(key)}
	case inAnnotationSet(row):
		return Cell{Class: CacheStreams, Length: len(prefix) + summaryRowBytes, Span: true, BytesMax: annotationsBytesMax}
	case len(row) >= 2 && isRow(row[:2], rowReceipt):
		return Cell{Class: CacheStreams, Length: len(prefix) + 2, Span: true, BytesMax: receiptsBytesMax}
	case isMemberRow(row): // a member of a large conversation, with its cursor and state
		if n, ok := nameEnd(key, len(prefix)+2); ok {
			return Cell{Class: CacheStreams, Length: n, Span: true}
		}
	}
	return Cell{}
}

// headerOf returns a stored version without what follows its header. It leaves a malformed one as it is.
func headerOf(stored []byte) []byte {
	_, rest, _ := parseVersion(stored)
	return stored[:len(stored)-len(rest)]
}

// FamilyOf returns the prefix that a replicated key shares with its relatives: the other keys of its stream, or of its
// list of joined streams. Any other key is a family by itself. All keys of a cell belong to one family.
func FamilyOf(key []byte) []byte {
	family, _ := familyOf(key)
	return family
}

func familyOf(key []byte) (family []byte, isPrefix bool) {
	if prefix, _, ok := splitStreamKey(key); ok {
		return prefix, true
	}
	if n, ok := joinedLength(key); ok {
		return key[:n], true
	}
	return key, false
}

// InOneFamily reports whether all engine keys in [start, end) belong to the family of start.
func InOneFamily(start, end []byte) bool {
	first, _, startErr := keys.ParseData(start)
	last, _, endErr := keys.ParseData(end)
	if startErr != nil || endErr != nil {
		return false
	}
	family, isPrefix := familyOf(first)
	rest, ok := bytes.CutPrefix(last, family)
	return ok && (isPrefix || len(rest) == 0 || len(rest) == 1 && rest[0] == 0 && keys.Split(end) == len(end))
}
