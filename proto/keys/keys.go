// Package keys defines the layout and the order of keys in a store's engine. It is PURE: it uses no I/O, clocks or
// goroutines. Packages engine, replica and mvcc must agree on this layout without importing each other, so it lives in
// the lowest layer. docs/internals/formats.md describes the formats byte by byte, and TestFormat fails if they change.
//
// A user's key becomes an engine key in three steps:
//  1. The routing form is the user's key preceded by a byte for its Space: the kind of data, such as plain keys or
//     streams. Clients see range bounds in this form.
//  2. The replicated key puts the tenant's id before the routing form. A range is a span of replicated keys.
//  3. The engine key adds a leading byte that separates replicated data from records that are not replicated: those of
//     the store itself, and the range-local records of each replica, such as its Raft log.
//
// An engine key consists of a prefix and an optional suffix. The prefix ends with a zero byte, the sentinel. The suffix
// has 9 bytes: a big-endian timestamp, with its bits inverted so that newer versions sort first, and then the byte 9.
// The last byte of a key, 0 or 9, is thus the length of its suffix.
//
// User keys need no escaping. The last byte shows where the prefix ends, so a user key may contain zero bytes. And
// appending the sentinel to two byte strings does not change their order.
package keys

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/vipkv/vipkv/proto"
)

// The first byte of an engine key.
const (
	storeByte = 0x01 // the store's own records
	localByte = 0x02 // range-local records, such as the log
	dataByte  = 0x03 // replicated keys: the data of all ranges
)

// Sentinel is the last byte of each prefix.
const Sentinel = 0x00

// suffixLength is the length of a suffix. It is also the value of the suffix's last byte.
const suffixLength = 9

// Kinds of range-local records.
const (
	KindHardState = 'h' // Raft's term, vote, commit
	KindLog       = 'l' // entries of the log, by index
	KindApplied   = 'a' // RangeState: descriptor, applied index and term, counters
	KindTruncated = 't' // TruncatedState: index and term of the last truncated entry
	KindTombstone = 'x' // left by a removed replica: the smallest replica id still allowed here
)

// Compare orders engine keys bytewise by prefix. Among keys with the same prefix, the key without a suffix comes first,
// followed by the others from the newest timestamp to the oldest.
func Compare(a, b []byte) int {
	ap, bp := Split(a), Split(b)
	if c := bytes.Compare(a[:ap], b[:bp]); c != 0 {
		return c
	}
	return bytes.Compare(a[ap:], b[bp:])
}

// Within reports whether key lies in [start, end). An empty end means that there is no upper bound. Within compares
// bytewise, so it is not for engine keys.
func Within(key, start, end []byte) bool {
	return bytes.Compare(start, key) <= 0 && (len(end) == 0 || bytes.Compare(key, end) < 0)
}

// Split returns the length of the prefix of the engine key k, sentinel included. For a malformed key it returns len(k).
func Split(k []byte) int {
	if len(k) == 0 {
		return 0
	}
	n := int(k[len(k)-1])
	if n != suffixLength || len(k) < suffixLength+1 || k[len(k)-n-1] != Sentinel {
		return len(k)
	}
	return len(k) - n
}

// Store returns the engine key of a record that belongs to the store itself, not to a range.
func Store(name string) []byte {
	return append(append([]byte{storeByte}, name...), Sentinel)
}

// Local returns the key of a range's local record of the given kind. For KindLog use LogEntry.
func Local(id proto.RangeID, kind byte) []byte {
	k := make([]byte, 0, 16)
	k = append(k, localByte)
	k = binary.BigEndian.AppendUint64(k, uint64(id))
	return append(k, kind, Sentinel)
}

// LogEntry returns the key of one entry of a range's log.
func LogEntry(id proto.RangeID, index uint64) []byte {
	k := make([]byte, 0, 24)
	k = append(k, localByte)
	k = binary.BigEndian.AppendUint64(k, uint64(id))
	k = append(k, KindLog)
	k = binary.BigEndian.AppendUint64(k, index)
	return append(k, Sentinel)
}

// LogIndex returns the index in a key made by LogEntry.
func LogIndex(k []byte) (uint64, error) {
	// localByte (1), range id (8), KindLog (1), index (8), Sentinel (1)
	if len(k) != 19 || k[0] != localByte || k[9] != KindLog {
		return 0, fmt.Errorf("not a log key: %x", k)
	}
	return binary.BigEndian.Uint64(k[10:]), nil
}

// LocalSpan returns the bounds of all local records of a range.
func LocalSpan(id proto.RangeID) (start, end []byte) {
	start = binary.BigEndian.AppendUint64([]byte{localByte}, uint64(id))
	end = binary.BigEndian.AppendUint64([]byte{localByte}, uint64(id)+1)
	return append(start, Sentinel), append(end, Sentinel)
}

// AllLocal returns the bounds of the local records of all ranges.
func AllLocal() (start, end []byte) { return []byte{localByte, Sentinel}, []byte{dataByte, Sentinel} }

// ParseLocal returns the range id and the kind in a key made by Local or LogEntry.
func ParseLocal(k []byte) (id proto.RangeID, kind byte, err error) {
	// localByte (1), range id (8), kind (1), and at least the Sentinel (1)
	if len(k) < 11 || k[0] != localByte {
		return 0, 0, fmt.Errorf("not a range-local key: %x", k)
	}
	return proto.RangeID(binary.BigEndian.Uint64(k[1:])), k[9], nil
}

// Data returns the engine key, without a suffix, for a replicated key. An intent (a transaction's provisional write) is
// stored under this key. The bounds of spans have this form too.
func Data(key []byte) []byte {
	k := make([]byte, 0, len(key)+2)
	k = append(k, dataByte)
	k = append(k, key...)
	return append(k, Sentinel)
}

// AppendData appends to b what Data returns for the replicated key that consists of two parts.
func AppendData(b, key, rest []byte) []byte {
	return append(append(append(append(b, dataByte), key...), rest...), Sentinel)
}

// Version returns the engine key of a replicated key's version at ts.
func Version(key []byte, ts proto.Timestamp) []byte {
	k := make([]byte, 0, len(key)+2+suffixLength)
	k = append(k, dataByte)
	k = append(k, key...)
	k = append(k, Sentinel)
	return AppendSuffix(k, ts)
}

// NewestVersion is the greatest timestamp that a version can have. Greater values are reserved for marks, which record
// the outcomes of transactions (see Mark).
const NewestVersion proto.Timestamp = markBit - 1

// markBit is set in the timestamp of a mark (see Mark). Greater timestamps sort first, so the marks of a key sort after
// its intent and before its versions.
const markBit = 1 << 63

// Mark returns the engine key of a mark at the replicated key. A mark records whether a transaction has committed or
// aborted, and is stored next to the versions of the transaction's primary key: the one written key that decides the
// outcome. start is the transaction's start timestamp.
func Mark(key []byte, start proto.Timestamp) []byte { return Version(key, start|markBit) }

// TimeOf clears markBit in a timestamp from ParseData. For a mark, the result is the transaction's start timestamp. A
// version's timestamp is returned unchanged.
func TimeOf(ts proto.Timestamp) proto.Timestamp { return ts &^ markBit }

// AppendSuffix appends the suffix of a version to a prefix.
func AppendSuffix(k []byte, ts proto.Timestamp) []byte {
	k = binary.BigEndian.AppendUint64(k, ^uint64(ts))
	return append(k, suffixLength)
}

// ParseData splits an engine key made by Data, Version or Mark into the replicated key and the timestamp. ts is 0 when
// there is no suffix. key aliases k.
func ParseData(k []byte) (key []byte, ts proto.Timestamp, err error) {
	n := Split(k)
	if n < 2 || k[0] != dataByte || k[n-1] != Sentinel {
		return nil, 0, fmt.Errorf("not a data key: %x", k)
	}
	if n < len(k) {
		ts = proto.Timestamp(^binary.BigEndian.Uint64(k[n:]))
	}
	return k[1 : n-1], ts, nil
}

// DataSpan converts a span of replicated keys to engine bounds. An empty end means the end of all data.
func DataSpan(start, end []byte) (lower, upper []byte) {
	if len(end) == 0 {
		return Data(start), []byte{dataByte + 1, Sentinel}
	}
	return Data(start), Data(end)
}
