package rowcache

import (
	"encoding/binary"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A user's list of joined streams may have many more deleted keys than entries, and each change to it begins with an
// intent. So its cell leaves out the deleted keys (mvcc.Cell.Sparse), and stays cached while keys have intents. Reading
// the list then costs nothing for the streams that the user has left.

// sparse is the part of a cell in the state cellSparse that precedes its rows.
type sparse struct {
	omitted proto.Timestamp // no tombstone that was left out is newer
	locked  rows            // the keys that have an intent; the cell is not used until there are none
}

func (s sparse) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(s.omitted))
	return append(binary.AppendUvarint(b, uint64(len(s.locked))), s.locked...)
}

// cutSparse is the inverse of sparse.append. The results alias b.
func cutSparse(b []byte) (s sparse, rest rows) {
	s.omitted = proto.Timestamp(binary.LittleEndian.Uint64(b))
	s.locked, rest = cutField(b[8:])
	return s, rest
}

// updatedSparse is updated for a sparse cell, and also takes the write of an intent.
func (ch *Change) updatedSparse(old []byte, of mvcc.Cell, key []byte, ts proto.Timestamp, op storage.Op, buffer *[]byte) []byte {
	var room [stampBytesMax]byte
	stamp, suffix := ch.stamp.append(room[:0]), key[of.Length:]
	c, ok := parseCell(old, stamp)
	if !ok || c.state != cellSparse {
		return nil
	}
	before, newest, after := c.rows.find(suffix)
	switch {
	case ts == 0:
		lower, _, higher := c.locked.find(suffix)
		if op.Kind == storage.OpSet {
			lower = row{suffix: suffix}.append(slices.Clip(lower))
		}
		c.locked = slices.Concat(lower, higher)
	case ts < newest.ts:
		return old
	case op.Kind == storage.OpDelete: // an older version may now be the newest
		return nil
	case of.Omits(op.Value):
		newest, c.omitted = row{}, max(c.omitted, ts)
	case newest.ts == 0 && ts <= c.omitted: // the version may lie below a tombstone, as in a rotation of keys
		return nil
	default:
		newest = newRow(of, key, ts, op.Value)
	}
	value := appendCellHeader((*buffer)[:0], stamp, c.readAt, cellSparse)
	headerBytes := len(value)
	if value = append(c.sparse.append(value), before...); newest.ts != 0 {
		value = newest.append(value)
	}
	if *buffer = append(value, after...); len(*buffer)-headerBytes > ch.cache.rowsBytesMax(of) {
		return nil
	}
	return *buffer
}
