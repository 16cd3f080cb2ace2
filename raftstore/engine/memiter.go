package engine

import (
	"bytes"
	"slices"

	"github.com/google/btree"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// memIter iterates over a tree that does not change. Package btree has no cursor, only traversals with a callback. So
// memIter reads ahead into a buffer. After a seek it reads one item, and each refill of the buffer reads twice as many,
// up to readAheadMax.
type memIter struct {
	tree         *btree.BTreeG[item]
	lower, upper []byte

	items     []item // the buffer, in the direction of the last move
	pos       int    // items[pos] is the current one
	valid     bool   // the iterator is at an item
	reverse   bool   // items is in descending order
	more      bool   // the tree may have more items after the end of the buffer
	readAhead int    // size of the next refill
	seekBuf   []byte // memory for the key that NextPrefix seeks
	prefix    []byte // after SeekPrefixGE, the prefix to which the iterator is confined; otherwise empty
}

const readAheadMax = 64

func newMemIter(t *btree.BTreeG[item], o storage.IterOptions) *memIter {
	return &memIter{tree: t, lower: slices.Clone(o.Lower), upper: slices.Clone(o.Upper)}
}

func (i *memIter) SeekGE(key []byte) bool { return i.seekGE(key, nil) }

func (i *memIter) SeekPrefixGE(key []byte) bool { return i.seekGE(key, key[:keys.Split(key)]) }

func (i *memIter) seekGE(key, prefix []byte) bool {
	i.prefix = append(i.prefix[:0], prefix...)
	if i.lower != nil && keys.Compare(key, i.lower) < 0 {
		key = i.lower
	}
	i.readAhead = 1
	return i.forward(key, false)
}

func (i *memIter) SeekLT(key []byte) bool {
	if i.upper != nil && keys.Compare(key, i.upper) > 0 {
		key = i.upper
	}
	i.readAhead, i.prefix = 1, i.prefix[:0]
	return i.backward(key)
}

// forward refills i.items with the keys >= key, or > key if exclusive is set.
func (i *memIter) forward(key []byte, exclusive bool) bool {
	i.reset(false)
	i.tree.AscendGreaterOrEqual(item{key: key}, func(it item) bool {
		if exclusive && len(i.items) == 0 && keys.Compare(it.key, key) == 0 {
			return true
		}
		if i.upper != nil && keys.Compare(it.key, i.upper) >= 0 {
			return false
		}
		if len(i.prefix) > 0 && !bytes.Equal(it.key[:keys.Split(it.key)], i.prefix) {
			return false
		}
		i.items = append(i.items, it)
		i.more = len(i.items) == i.readAhead
		return !i.more
	})
	return i.finishRefill()
}

// backward refills i.items with the keys < key, in descending order.
func (i *memIter) backward(key []byte) bool {
	i.reset(true)
	i.tree.DescendLessOrEqual(item{key: key}, func(it item) bool {
		if keys.Compare(it.key, key) == 0 {
			return true
		}
		if i.lower != nil && keys.Compare(it.key, i.lower) < 0 {
			return false
		}
		i.items = append(i.items, it)
		i.more = len(i.items) == i.readAhead
		return !i.more
	})
	return i.finishRefill()
}

func (i *memIter) reset(reverse bool) {
	i.items, i.pos, i.reverse, i.more = i.items[:0], 0, reverse, false
}

func (i *memIter) finishRefill() bool {
	i.readAhead = min(2*i.readAhead, readAheadMax)
	i.valid = len(i.items) > 0
	return i.valid
}

func (i *memIter) Next() bool { return i.step(false) }
func (i *memIter) Prev() bool { return i.step(true) }

func (i *memIter) step(reverse bool) bool {
	if !i.valid {
		return false
	}
	key := i.items[i.pos].key
	if i.reverse == reverse {
		if i.pos+1 < len(i.items) {
			i.pos++
			return true
		}
		if !i.more {
			i.valid = false
			return false
		}
	}
	if reverse {
		return i.backward(key)
	}
	return i.forward(key, true)
}

func (i *memIter) NextPrefix() bool {
	if !i.valid {
		return false
	}
	k := i.items[i.pos].key
	i.seekBuf = immediateSuccessor(i.seekBuf[:0], k[:keys.Split(k)])
	return i.SeekGE(i.seekBuf)
}

func (i *memIter) Item() (key, value []byte) {
	if !i.valid {
		return nil, nil
	}
	it := i.items[i.pos]
	return it.key, it.value
}

func (i *memIter) Close() error {
	i.valid, i.tree = false, nil
	return nil
}
