package storage

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/google/btree"

	"github.com/vipkv/vipkv/proto/keys"
)

// Overlay is a Reader that shows another Reader, its base, as if some batches had been applied to the base. When
// several commands share one Raft log entry, an Overlay lets each of them see the writes of the earlier ones. It is not
// safe for concurrent use.
type Overlay struct {
	base    Reader
	changes *btree.BTreeG[overlayChange]
}

// overlayChange is the last write of one engine key.
type overlayChange struct {
	key, value []byte
	deleted    bool
	inBase     bool // the first write was a Delete, so the base is assumed to have the key
}

// NewOverlay returns an overlay without changes.
func NewOverlay(base Reader) *Overlay {
	less := func(a, b overlayChange) bool { return keys.Compare(a.key, b.key) < 0 }
	return &Overlay{base: base, changes: btree.NewG(16, less)}
}

// ErrRangeDelete is returned by Apply for a batch with a range delete.
var ErrRangeDelete = errors.New("an overlay does not support range deletes")

// Apply adds the writes of b to the overlay, which keeps references to b's memory.
//
// If the first write of a key is a Set, the overlay assumes that the base does not have the key. A later Delete then
// only cancels the Set. So the caller must not first set and then delete a key that exists in the base: the value in
// the base would reappear.
func (o *Overlay) Apply(b *Batch) error {
	for op := range b.Ops {
		before, changed := o.changes.Get(overlayChange{key: op.Key})
		inBase := changed && before.inBase
		switch op.Kind {
		case OpSet:
			o.changes.ReplaceOrInsert(overlayChange{key: op.Key, value: op.Value, inBase: inBase})
		case OpDelete:
			if changed && !inBase {
				o.changes.Delete(before)
				continue
			}
			o.changes.ReplaceOrInsert(overlayChange{key: op.Key, deleted: true, inBase: true})
		default:
			return ErrRangeDelete
		}
	}
	return nil
}

// Batch returns all changes as one batch.
func (o *Overlay) Batch() *Batch {
	b := &Batch{}
	o.changes.Ascend(func(c overlayChange) bool {
		if c.deleted {
			b.Delete(c.key)
		} else {
			b.Set(c.key, c.value)
		}
		return true
	})
	return b
}

// Get implements Reader.
func (o *Overlay) Get(key []byte) ([]byte, error) {
	c, ok := o.changes.Get(overlayChange{key: key})
	if !ok {
		return o.base.Get(key)
	}
	if c.deleted {
		return nil, ErrNotFound
	}
	return bytes.Clone(c.value), nil
}

// NewIter implements Reader.
func (o *Overlay) NewIter(opts IterOptions) (Iter, error) {
	it, err := o.base.NewIter(opts)
	if err != nil {
		return nil, fmt.Errorf("open an iterator on an overlay's base: %w", err)
	}
	return &overlayIter{changes: o.changes, base: it, lower: opts.Lower, upper: opts.Upper}, nil
}

// overlayIter merges the base's keys with the changes. It has two cursors, base and change. One of them is at the
// current item. The other is further on in the direction of iteration, or exhausted.
type overlayIter struct {
	changes      *btree.BTreeG[overlayChange]
	base         Iter
	lower, upper []byte

	prefix []byte // after SeekPrefixGE, the prefix to which the iterator is confined; otherwise empty

	reverse  bool // the iterator is moving backward
	baseOK   bool // base is at an item
	change   overlayChange
	changeOK bool // change is valid
	atChange bool // the current item comes from change rather than from base
}

func (i *overlayIter) SeekGE(key []byte) bool {
	if keys.Compare(key, i.lower) < 0 {
		key = i.lower
	}
	i.reverse, i.prefix = false, i.prefix[:0]
	i.baseOK = i.base.SeekGE(key)
	i.seekChangeGE(key, false)
	return i.selectCurrent()
}

func (i *overlayIter) SeekPrefixGE(key []byte) bool {
	i.reverse, i.prefix = false, append(i.prefix[:0], key[:keys.Split(key)]...)
	i.baseOK = i.base.SeekPrefixGE(key)
	if keys.Compare(key, i.lower) < 0 {
		key = i.lower
	}
	i.seekChangeGE(key, false)
	return i.selectCurrent()
}

func (i *overlayIter) SeekLT(key []byte) bool {
	if i.upper != nil && keys.Compare(key, i.upper) > 0 {
		key = i.upper
	}
	i.reverse, i.prefix = true, i.prefix[:0]
	i.baseOK = i.base.SeekLT(key)
	i.seekChangeLT(key)
	return i.selectCurrent()
}

// seekChangeGE moves the change cursor to the first change at or after key, or after key if exclusive is set.
func (i *overlayIter) seekChangeGE(key []byte, exclusive bool) {
	i.changeOK = false
	i.changes.AscendGreaterOrEqual(overlayChange{key: key}, func(c overlayChange) bool {
		if exclusive && keys.Compare(c.key, key) == 0 {
			return true
		}
		if len(i.prefix) > 0 && !bytes.Equal(c.key[:keys.Split(c.key)], i.prefix) {
			return false
		}
		i.change, i.changeOK = c, i.upper == nil || keys.Compare(c.key, i.upper) < 0
		return false
	})
}

// seekChangeLT moves the change cursor to the last change before key.
func (i *overlayIter) seekChangeLT(key []byte) {
	i.changeOK = false
	i.changes.DescendLessOrEqual(overlayChange{key: key}, func(c overlayChange) bool {
		if keys.Compare(c.key, key) == 0 {
			return true
		}
		i.change, i.changeOK = c, keys.Compare(c.key, i.lower) >= 0
		return false
	})
}

// selectCurrent takes the current item from whichever cursor is first in the direction of
// iteration. It skips deleted keys, and returns false if both cursors are exhausted.
func (i *overlayIter) selectCurrent() bool {
	for i.changeOK {
		order := -1 // negative if the change comes first, positive if the base's item does
		if i.baseOK {
			k, _ := i.base.Item()
			if order = keys.Compare(i.change.key, k); i.reverse {
				order = -order
			}
		}
		if order > 0 {
			break
		}
		if order == 0 { // the change hides the base's item
			i.stepBase()
		}
		if !i.change.deleted {
			i.atChange = true
			return true
		}
		i.stepChange()
	}
	i.atChange = false
	return i.baseOK
}

func (i *overlayIter) stepBase() {
	if i.reverse {
		i.baseOK = i.base.Prev()
	} else {
		i.baseOK = i.base.Next()
	}
}

func (i *overlayIter) stepChange() {
	if i.reverse {
		i.seekChangeLT(i.change.key)
		return
	}
	i.seekChangeGE(i.change.key, true)
}

// exhausted reports whether the iterator is not positioned at an item. In that state, only a seek can move it.
func (i *overlayIter) exhausted() bool { return !i.atChange && !i.baseOK }

// step moves by one item. If the direction changes, it first repositions both cursors with a seek.
func (i *overlayIter) step(reverse bool) bool {
	if i.exhausted() {
		return false
	}
	if i.reverse != reverse {
		key, _ := i.Item()
		key = bytes.Clone(key)
		if reverse {
			return i.SeekLT(key)
		}
		i.SeekGE(key) // the same item, now going forward
	}
	if i.atChange {
		i.stepChange()
	} else {
		i.stepBase()
	}
	return i.selectCurrent()
}

func (i *overlayIter) Next() bool { return i.step(false) }

func (i *overlayIter) Prev() bool { return i.step(true) }

func (i *overlayIter) NextPrefix() bool {
	if i.exhausted() {
		return false
	}
	k, _ := i.Item()
	// The prefix followed by a zero byte is the smallest key after all versions of the current key.
	return i.SeekGE(append(bytes.Clone(k[:keys.Split(k)]), 0))
}

func (i *overlayIter) Item() (key, value []byte) {
	if i.atChange {
		return i.change.key, i.change.value
	}
	return i.base.Item()
}

func (i *overlayIter) Close() error { return i.base.Close() }
