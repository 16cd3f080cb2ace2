package importer

import (
	"crypto/sha256"
	"encoding/binary"
	"io"
	"os"

	"github.com/vipkv/vipkv/kv/operate/importer/spill"
)

const (
	tableMemoryBytes = 4 << 20 // a larger table lies in a temporary file
	tableSlotsMin    = 256
	probeSlots       = 8 // slots that one read fetches
)

// digest stands for a name, a client id or a body. It is never zero.
type digest [16]byte

func digestOf(b []byte) digest {
	sum := sha256.Sum256(b)
	sum[15] |= 1
	return digest(sum[:len(digest{})])
}

// keyOf returns the digest of several texts.
func keyOf(parts ...string) digest {
	b := make([]byte, 0, 256)
	for _, part := range parts {
		b = append(binary.AppendUvarint(b, uint64(len(part))), part...)
	}
	return digestOf(b)
}

// digestTable maps digests to a fixed number of words, in bounded memory (I4). It is a hash table with linear probing, whose slots
// move to a temporary file when they outgrow tableMemoryBytes. That file has no name, and holds no text of the import.
//
// The zero value is an empty table. All calls must pass the same number of words. It is not safe for concurrent use.
type digestTable struct {
	slots interface {
		io.ReaderAt
		io.WriterAt
	}
	slotBytes   int
	size, count int64 // in slots; size is a power of two
	probe       []byte
}

// memory holds the slots of a small table.
type memory []byte

func (m memory) ReadAt(p []byte, at int64) (int, error)  { return copy(p, m[at:]), nil }
func (m memory) WriteAt(p []byte, at int64) (int, error) { return copy(m[at:], p), nil }

// get fills words from the entry of a key, if there is one.
func (t *digestTable) get(key digest, words []uint64) (found bool, err error) {
	if t.count == 0 {
		return false, nil
	}
	_, slot, err := t.find(key)
	if err != nil || digest(slot) != key {
		return false, err
	}
	decodeWords(slot, words)
	return true, nil
}

// put adds or replaces the entry of a key.
func (t *digestTable) put(key digest, words ...uint64) error {
	if t.count >= t.size*2/3 {
		if err := t.grow(len(words)); err != nil {
			return err
		}
	}
	at, slot, err := t.find(key)
	if err != nil {
		return err
	}
	if digest(slot) != key {
		t.count++
	}
	slot = append(slot[:0], key[:]...)
	for _, w := range words {
		slot = binary.LittleEndian.AppendUint64(slot, w)
	}
	_, err = t.slots.WriteAt(slot, at*int64(t.slotBytes))
	return spill.Wrap(err)
}

// find returns the slot that has a key, or else the empty one that it would get. slot is valid until the next call.
func (t *digestTable) find(key digest) (at int64, slot []byte, err error) {
	for at = int64(binary.LittleEndian.Uint64(key[:]) % uint64(t.size)); ; at %= t.size {
		slots := t.probe[:min(probeSlots, t.size-at)*int64(t.slotBytes)]
		if _, err := t.slots.ReadAt(slots, at*int64(t.slotBytes)); err != nil {
			return 0, nil, spill.Wrap(err)
		}
		for ; len(slots) > 0; slots, at = slots[t.slotBytes:], at+1 {
			if d := digest(slots); d == key || d == (digest{}) {
				return at, slots[:t.slotBytes], nil
			}
		}
	}
}

// grow doubles the table.
func (t *digestTable) grow(words int) error {
	next := digestTable{slotBytes: len(digest{}) + 8*words, size: max(2*t.size, tableSlotsMin)}
	next.probe = make([]byte, probeSlots*next.slotBytes)
	if bytes := next.size * int64(next.slotBytes); bytes <= tableMemoryBytes {
		next.slots = make(memory, bytes)
	} else if f, err := spill.NewFile(bytes); err != nil {
		return err
	} else {
		next.slots = f
	}
	if err := t.each(func(key digest, words []uint64) error { return next.put(key, words...) }); err != nil {
		next.close()
		return err
	}
	t.close()
	*t = next
	return nil
}

// each calls f with all entries, in no order. words is valid during the call.
func (t *digestTable) each(f func(key digest, words []uint64) error) error {
	chunk, words := make([]byte, tableSlotsMin*t.slotBytes), make([]uint64, max(t.slotBytes-len(digest{}), 0)/8)
	for at := int64(0); at < t.size; at += tableSlotsMin {
		if _, err := t.slots.ReadAt(chunk, at*int64(t.slotBytes)); err != nil {
			return spill.Wrap(err)
		}
		for slot := chunk; len(slot) > 0; slot = slot[t.slotBytes:] {
			if digest(slot) == (digest{}) {
				continue
			}
			decodeWords(slot, words)
			if err := f(digest(slot), words); err != nil {
				return err
			}
		}
	}
	return nil
}

// close frees the table, and leaves it empty.
func (t *digestTable) close() {
	if f, ok := t.slots.(*os.File); ok {
		_ = f.Close() // its content is not needed
	}
	*t = digestTable{}
}

func decodeWords(slot []byte, words []uint64) {
	for i := range words {
		words[i] = binary.LittleEndian.Uint64(slot[len(digest{})+8*i:])
	}
}
