package txntest

import (
	"bytes"
	"sync"

	"github.com/google/btree"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

type item struct{ key, value []byte }

func itemLess(a, b item) bool { return keys.Compare(a.key, b.key) < 0 }

// Store is an ordered map of engine keys. Its views are copy-on-write snapshots.
type Store struct {
	mu struct {
		sync.Mutex
		tree *btree.BTreeG[item]
	}
}

// NewStore returns an empty store.
func NewStore() *Store {
	s := &Store{}
	s.mu.tree = btree.NewG(32, itemLess)
	return s
}

// Apply writes a batch.
func (s *Store) Apply(b *storage.Batch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for op := range b.Ops {
		switch op.Kind {
		case storage.OpSet:
			s.mu.tree.ReplaceOrInsert(item{bytes.Clone(op.Key), bytes.Clone(op.Value)})
		case storage.OpDelete:
			s.mu.tree.Delete(item{key: op.Key})
		case storage.OpDeleteRange:
			s.deleteRangeLocked(op.Key, op.Value)
		}
	}
	return nil
}

func (s *Store) deleteRangeLocked(lower, upper []byte) {
	var inSpan []item
	s.mu.tree.AscendRange(item{key: lower}, item{key: upper}, func(i item) bool {
		inSpan = append(inSpan, i)
		return true
	})
	for _, i := range inSpan {
		s.mu.tree.Delete(i)
	}
}

// NewView returns a view of the present state.
func (s *Store) NewView() storage.View {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &view{tree: s.mu.tree.Clone()}
}

// Bytes returns the total length of the engine keys and values in a span of replicated keys.
func (s *Store) Bytes(start, end []byte) int64 {
	lower, upper := keys.DataSpan(start, end)
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := int64(0)
	s.mu.tree.AscendRange(item{key: lower}, item{key: upper}, func(i item) bool {
		sum += int64(len(i.key) + len(i.value))
		return true
	})
	return sum
}

type view struct{ tree *btree.BTreeG[item] }

func (v *view) Close() error { return nil }

func (v *view) Get(key []byte) ([]byte, error) {
	i, ok := v.tree.Get(item{key: key})
	if !ok {
		return nil, storage.ErrNotFound
	}
	return bytes.Clone(i.value), nil
}

// NewIter ignores o.MinTS and o.MaxTS, as storage.IterOptions allows: the iterator returns every version.
func (v *view) NewIter(o storage.IterOptions) (storage.Iter, error) {
	return &iter{tree: v.tree, lower: o.Lower, upper: o.Upper}, nil
}

// iter is a storage.Iter over a view. While ok is true, cur is the current item. Each move fills the buffers that Item
// returned with garbage, to expose code that uses them after the move.
type iter struct {
	tree         *btree.BTreeG[item]
	lower, upper []byte
	cur          item
	ok           bool
	key, value   []byte
	prefix       []byte // after SeekPrefixGE, the prefix to which the iterator is confined
}

// moveTo moves the iterator to found, and reports whether the iterator is valid. It is valid if ok is true and found is
// within the bounds. moveTo first fills the previous item's buffers with garbage.
func (i *iter) moveTo(found item, ok bool) bool {
	for n := range i.key {
		i.key[n] = 0xDB
	}
	for n := range i.value {
		i.value[n] = 0xDB
	}
	i.key, i.value = nil, nil
	if ok && i.lower != nil && keys.Compare(found.key, i.lower) < 0 {
		ok = false
	}
	if ok && i.upper != nil && keys.Compare(found.key, i.upper) >= 0 {
		ok = false
	}
	if ok && i.prefix != nil && !bytes.Equal(found.key[:keys.Split(found.key)], i.prefix) {
		ok = false
	}
	i.cur, i.ok = found, ok
	if ok {
		i.key, i.value = bytes.Clone(found.key), bytes.Clone(found.value)
	}
	return ok
}

func (i *iter) SeekGE(key []byte) bool { return i.seekGE(key, nil) }

func (i *iter) SeekPrefixGE(key []byte) bool { return i.seekGE(key, key[:keys.Split(key)]) }

func (i *iter) seekGE(key, prefix []byte) bool {
	i.prefix = bytes.Clone(prefix)
	if i.lower != nil && keys.Compare(key, i.lower) < 0 {
		key = i.lower
	}
	var found item
	ok := false
	i.tree.AscendGreaterOrEqual(item{key: key}, func(x item) bool {
		found, ok = x, true
		return false
	})
	return i.moveTo(found, ok)
}

func (i *iter) SeekLT(key []byte) bool {
	i.prefix = nil
	if i.upper != nil && keys.Compare(key, i.upper) > 0 {
		key = i.upper
	}
	var found item
	ok := false
	i.tree.DescendLessOrEqual(item{key: key}, func(x item) bool {
		if bytes.Equal(x.key, key) {
			return true
		}
		found, ok = x, true
		return false
	})
	return i.moveTo(found, ok)
}

func (i *iter) Next() bool {
	if !i.ok {
		return false
	}
	var found item
	ok := false
	i.tree.AscendGreaterOrEqual(i.cur, func(x item) bool {
		if bytes.Equal(x.key, i.cur.key) {
			return true
		}
		found, ok = x, true
		return false
	})
	return i.moveTo(found, ok)
}

func (i *iter) Prev() bool { return i.ok && i.SeekLT(i.cur.key) }

func (i *iter) NextPrefix() bool {
	if !i.ok {
		return false
	}
	prefix := i.cur.key[:keys.Split(i.cur.key)]
	return i.SeekGE(append(bytes.Clone(prefix), 0)) // the smallest key with a greater prefix
}

func (i *iter) Item() (key, value []byte) { return i.key, i.value }

func (i *iter) Close() error { return nil }

// Each calls f with a copy of every engine key and value, in order.
func (s *Store) Each(f func(key, value []byte)) {
	s.mu.Lock()
	tree := s.mu.tree.Clone()
	s.mu.Unlock()
	tree.Ascend(func(i item) bool {
		f(bytes.Clone(i.key), bytes.Clone(i.value))
		return true
	})
}

// Set writes one engine key, for tests that damage stored data.
func (s *Store) Set(key, value []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.tree.ReplaceOrInsert(item{bytes.Clone(key), bytes.Clone(value)})
}
