// Package storage defines how packages pass a store's data to each other: a Batch of writes, and a Reader of one
// consistent state. It is PURE: it uses no I/O, clocks or goroutines.
//
// A write takes this path: package txn/mvcc evaluates a command and puts its writes into a Batch. The Raft log carries
// the batch to each replica. The replica adds its own bookkeeping, such as the applied index, and the storage engine
// commits the result.
package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// ErrNotFound is returned by Reader.Get for a key that does not exist.
var ErrNotFound = errors.New("key not found")

// Reader reads one consistent state of an engine.
type Reader interface {
	// Get returns a copy of the value, or ErrNotFound.
	Get(key []byte) ([]byte, error)
	// NewIter returns an iterator over keys in [o.Lower, o.Upper), not yet positioned.
	NewIter(o IterOptions) (Iter, error)
}

// View is a Reader of a fixed state: it sees no write made after its creation. It must be closed.
type View interface {
	Reader
	Close() error
}

// DiskView is a View whose reads may wait for a disk.
type DiskView interface {
	View
	// Watch has the view report its waits to w, until a read fails. So at each Pause, all earlier reads were right. Watch may
	// be called once. From then on, only the calling goroutine may use the view, and it must not use a view that it has
	// watched earlier before it has closed this one.
	Watch(w DiskWaiter)
}

// DiskWaiter learns when a read of a DiskView waits for the disk. Its methods run inside the read, and must not use the view.
type DiskWaiter interface {
	// Pause is called before the read first waits. It must not block.
	Pause()
	// Resume follows before the read returns. It may block.
	Resume()
}

// IterOptions bound an iterator. A nil bound means no limit on that side. The caller must not change the bytes of a
// bound before it has closed the iterator.
type IterOptions struct {
	Lower, Upper []byte
	// If MaxTS is not 0, the iterator may skip versions whose timestamps lie outside [MinTS, MaxTS]. This is only an
	// optimisation, so the caller must still check the timestamp of each version.
	MinTS, MaxTS uint64
}

// Iter walks keys in engine order (keys.Compare). Every positioning method returns whether the iterator is at an item.
type Iter interface {
	SeekGE(key []byte) bool
	// SeekPrefixGE is like SeekGE, but finds only keys that have the prefix of key (see keys.Split), and so do the calls
	// of Next that follow. It skips the tables whose Bloom filters exclude that prefix. Prev and NextPrefix must not be
	// called before another kind of seek.
	SeekPrefixGE(key []byte) bool
	SeekLT(key []byte) bool
	Next() bool
	Prev() bool
	// NextPrefix skips the remaining versions of the current key: it moves to the next key with a different prefix (see
	// keys.Split).
	NextPrefix() bool
	// Item returns the current key and value. Both are valid only until the iterator moves.
	Item() (key, value []byte)
	// Close frees the iterator and returns the first error it met.
	Close() error
}

// OpKind is a kind of write.
type OpKind byte

// The kinds of writes in a Batch. These values are stored in the Raft log and must never change.
const (
	OpSet         OpKind = 1
	OpDelete      OpKind = 2
	OpDeleteRange OpKind = 3 // Op.Key is the start of the span, Op.Value its exclusive end
)

// Op is one write.
type Op struct {
	Kind       OpKind
	Key, Value []byte
}

// Meta identifies a stored value by its key and version. Encryption authenticates Meta together with the value, so a
// value that is copied to another key or version fails to decrypt.
type Meta struct {
	// Key is the key without its leading tenant id (keys.Routing). The id is left out so that a tenant can be restored
	// under another id.
	Key          []byte
	ExpiryMillis int64  // when the value expires, in milliseconds since 1970; 0: never
	Start        uint64 // the start timestamp of the transaction that wrote the value
}

// Batch is a list of writes that take effect atomically and in order. The zero value is empty.
//
// A batch has the same encoding in memory, on the wire and in the log. Each write consists of one byte for its kind,
// the key, and the value. Key and value are each preceded by their length as a varint. OpDelete has no value.
type Batch struct {
	data []byte
}

// Set writes a key.
func (b *Batch) Set(key, value []byte) { b.add(OpSet, key, value) }

// Reserve is Set for a value of size bytes that the caller is yet to encode. It returns an empty slice with that
// capacity, which the caller must fill before it uses the batch again.
func (b *Batch) Reserve(key []byte, size int) []byte {
	b.Grow(1 + 2*binary.MaxVarintLen32 + len(key) + size)
	b.data = binary.AppendUvarint(append(b.data, byte(OpSet)), uint64(len(key)))
	b.data = binary.AppendUvarint(append(b.data, key...), uint64(size))
	start := len(b.data)
	b.data = b.data[:start+size]
	return b.data[start : start : start+size]
}

// Delete removes a key.
func (b *Batch) Delete(key []byte) { b.add(OpDelete, key, nil) }

// DeleteRange removes all keys in [start, end).
func (b *Batch) DeleteRange(start, end []byte) { b.add(OpDeleteRange, start, end) }

// Add adds a write of any kind.
func (b *Batch) Add(op Op) { b.add(op.Kind, op.Key, op.Value) }

func (b *Batch) add(kind OpKind, key, value []byte) {
	b.Grow(1 + 2*binary.MaxVarintLen32 + len(key) + len(value))
	b.data = append(b.data, byte(kind))
	b.data = binary.AppendUvarint(b.data, uint64(len(key)))
	b.data = append(b.data, key...)
	if kind != OpDelete {
		b.data = binary.AppendUvarint(b.data, uint64(len(value)))
		b.data = append(b.data, value...)
	}
}

// Grow makes room for n more bytes, and at least doubles the capacity if it has to allocate. Plain append would
// allocate more: it grows a large slice by only a quarter at a time, so the discarded buffers would add up to four
// times the batch's size.
func (b *Batch) Grow(n int) {
	if len(b.data)+n > cap(b.data) {
		b.data = slices.Grow(b.data, max(n, 2*cap(b.data)-len(b.data)))
	}
}

// Append adds all of o's writes after b's.
func (b *Batch) Append(o *Batch) {
	b.Grow(len(o.data))
	b.data = append(b.data, o.data...)
}

// SizeBytes returns the size of the encoded form in bytes: 0 if there are no writes.
func (b *Batch) SizeBytes() int { return len(b.data) }

// Bytes returns the encoded form. It aliases the batch.
func (b *Batch) Bytes() []byte { return b.data }

// Reset empties the batch and keeps its memory.
func (b *Batch) Reset() { b.data = b.data[:0] }

// Decode checks data and returns it as a batch, which aliases data.
func Decode(data []byte) (_ Batch, err error) {
	for rest := data; len(rest) > 0; {
		if _, rest, err = cutOp(rest); err != nil {
			return Batch{}, err
		}
	}
	return Batch{data}, nil
}

// Ops yields the writes in order. They alias the batch.
func (b *Batch) Ops(yield func(Op) bool) {
	for rest := b.data; len(rest) > 0; {
		var op Op
		op, rest, _ = cutOp(rest) // a Batch is well-formed: add has written it, or Decode has checked it
		if !yield(op) {
			return
		}
	}
}

// cutOp decodes the first write in data, which is not empty.
func cutOp(data []byte) (op Op, rest []byte, err error) {
	op.Kind, rest = OpKind(data[0]), data[1:]
	if op.Kind < OpSet || op.Kind > OpDeleteRange {
		return Op{}, nil, fmt.Errorf("batch: unknown kind of write %d", op.Kind)
	}
	for _, field := range [...]*[]byte{&op.Key, &op.Value} {
		length, start := binary.Uvarint(rest) // the field starts after its length
		if start <= 0 || length > uint64(len(rest)-start) {
			return Op{}, nil, errors.New("batch: the data ends in the middle of a write")
		}
		end := start + int(length)
		*field, rest = rest[start:end:end], rest[end:]
		if op.Kind == OpDelete {
			break // it has no value
		}
	}
	return op, rest, nil
}
