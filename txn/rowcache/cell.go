package rowcache

import (
	"bytes"
	"encoding/binary"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A cell is stored under its name. Its value has the stamp and the tick (a uvarint) under which it was read, a byte for
// its state, and the rows in the order of their keys.
const (
	cellComplete = 0
	// cellTooLarge marks a cell without rows, so that not every lookup tries to read all of them.
	cellTooLarge = 1
	// cellSparse takes the place of cellComplete for a sparse cell (sparse.go).
	cellSparse = 2
	// The cell of a conversation has only the head if it has too many members, or if none was asked for so far.
	cellHead, cellHeadSoFar = 3, 4

	cellHeaderBytesMax = stampBytesMax + binary.MaxVarintLen64 + 1
)

// cell is a parsed value. Its rows alias the value.
type cell struct {
	readAt Tick
	state  byte
	rows   rows
	sparse
}

// usable reports whether the rows can stand in for the store.
func (c *cell) usable() bool { return c.state != cellTooLarge && len(c.locked) == 0 }

// parseCell returns false if a value is empty, or was stored under another stamp (I1).
func parseCell(value, stamp []byte) (_ cell, ok bool) {
	value, ok = bytes.CutPrefix(value, stamp)
	if !ok {
		return cell{}, false
	}
	readAt, n := binary.Uvarint(value)
	c := cell{readAt: Tick(readAt), state: value[n], rows: value[n+1:]}
	if c.state == cellSparse {
		c.sparse, c.rows = cutSparse(c.rows)
	}
	return c, true
}

// appendCellHeader appends all of a value but its rows.
func appendCellHeader(b, stamp []byte, readAt Tick, state byte) []byte {
	return append(binary.AppendUvarint(append(b, stamp...), uint64(readAt)), state)
}

// rowsBytesMax returns the size up to which the rows of a cell are cached.
func (c *Cache) rowsBytesMax(of mvcc.Cell) int {
	limit := c.classes[of.Class].cells.EntryBytesMax() - of.Length - cellHeaderBytesMax
	if of.BytesMax != 0 {
		return min(limit, of.BytesMax)
	}
	return limit
}

// row is the newest version of a key.
type row struct {
	suffix []byte // the key without the name of its cell
	ts     proto.Timestamp
	value  []byte
}

// newRow returns the row for a stored version of a key of the given cell.
func newRow(of mvcc.Cell, key []byte, ts proto.Timestamp, stored []byte) row {
	if of.Trim != nil {
		stored = of.Trim(stored)
	}
	return row{key[of.Length:], ts, stored}
}

// rows is a sequence of encoded rows. Each has its timestamp (8 bytes), then its suffix and its value, both preceded by
// their lengths as uvarints.
type rows []byte

func (r row) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(r.ts))
	b = append(binary.AppendUvarint(b, uint64(len(r.suffix))), r.suffix...)
	return append(binary.AppendUvarint(b, uint64(len(r.value))), r.value...)
}

// cut returns the first row and the others. rs must not be empty.
func (rs rows) cut() (first row, rest rows) {
	first.ts = proto.Timestamp(binary.LittleEndian.Uint64(rs))
	first.suffix, rest = cutField(rs[8:])
	first.value, rest = cutField(rest)
	return first, rest
}

func cutField(b []byte) (field, rest []byte) {
	length, start := binary.Uvarint(b)
	end := start + int(length)
	return b[start:end:end], b[end:]
}

// find returns the row with a suffix, and the rows before and after it. The row's timestamp is 0 if there is none.
func (rs rows) find(suffix []byte) (before rows, found row, after rows) {
	for after = rs; len(after) > 0; {
		r, rest := after.cut()
		if order := bytes.Compare(r.suffix, suffix); order == 0 {
			return rs[:len(rs)-len(after)], r, rest
		} else if order > 0 {
			break
		}
		after = rest
	}
	return rs[:len(rs)-len(after)], row{}, after
}
