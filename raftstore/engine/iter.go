package engine

import (
	"bytes"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// pebbleIter is a storage.Iter. Each move reads the value at once, because Item cannot return an error. So an
// unreadable value ends the iteration, instead of looking like an empty value.
type pebbleIter struct {
	e        *pebbleEngine // nil if the store is open for reading only
	it       *pebble.Iterator
	seeks    uint64      // Close adds them to those of the engine
	rows     uint64      // likewise
	view     *pebbleView // nil for an iterator of the engine
	borrowed bool        // Pebble's iterator is view.base
	valid    bool        // the iterator is at an item
	value    []byte      // the value of that item
	err      error       // the first error, after which no move succeeds; Close returns it
	lower    []byte      // the lower bound
	upper    []byte      // the upper bound
	seekBuf  []byte      // memory for the key that NextPrefix seeks
}

// finishMove completes a move: it reads the value of the item to which Pebble's iterator has moved. ok is the result of
// Pebble's move.
//
// Pebble forgets an iterator's error at the next seek. finishMove keeps it, because otherwise a key in a damaged block
// would look absent to a caller that seeks again before it calls Close.
func (i *pebbleIter) finishMove(ok bool) bool {
	if !ok && i.err == nil {
		i.err = i.it.Error()
	}
	i.valid, i.value = ok && i.err == nil, nil
	if i.valid {
		i.rows++
		v, err := i.it.ValueAndErr()
		if err != nil {
			i.err, i.valid = err, false
		}
		i.value = v
	}
	if i.view != nil {
		i.view.watch.endRead(i.err)
	}
	return i.valid
}

// finishSeek is finishMove for a seek.
func (i *pebbleIter) finishSeek(ok bool) bool {
	i.seeks++
	return i.finishMove(ok)
}

func (i *pebbleIter) SeekGE(key []byte) bool { return i.finishSeek(i.it.SeekGE(key)) }
func (i *pebbleIter) SeekLT(key []byte) bool { return i.finishSeek(i.it.SeekLT(key)) }
func (i *pebbleIter) Next() bool             { return i.valid && i.finishMove(i.it.Next()) }
func (i *pebbleIter) Prev() bool             { return i.valid && i.finishMove(i.it.Prev()) }

func (i *pebbleIter) SeekPrefixGE(key []byte) bool {
	// Pebble reports an error for a prefix outside the bounds.
	below := i.lower != nil && keys.Compare(key, i.lower) < 0 &&
		!bytes.Equal(key[:keys.Split(key)], i.lower[:keys.Split(i.lower)])
	above := i.upper != nil && keys.Compare(key, i.upper) >= 0
	return i.finishSeek(!below && !above && i.it.SeekPrefixGE(key))
}

func (i *pebbleIter) Item() (key, value []byte) {
	if !i.valid {
		return nil, nil
	}
	return i.it.Key(), i.value
}

func (i *pebbleIter) Close() error {
	if i.it == nil { // already closed; a borrowed iterator may have a new user by now
		return nil
	}
	if i.e != nil {
		i.e.seeks.Add(i.seeks)
		i.e.rowsRead.Add(i.rows)
	}
	var err error
	if v := i.view; i.borrowed && v.base != nil {
		v.lent, err = false, i.it.Error()
	} else {
		err = i.it.Close()
	}
	i.it, i.valid = nil, false
	if i.err != nil {
		err = i.err
	}
	return classify(err)
}

// pebbleView is a storage.View. It holds a Pebble iterator, base, which pins the current memtables and files (I4). Each
// read of the view either borrows base or uses a clone of it (see pebbleView.open).
//
// Pebble's snapshots are not suitable. A plain snapshot sees later excises. Pebble's EventuallyFileOnlySnapshot does
// not see them, but has two other problems. It takes Pebble's central lock when it is created and closed, which would
// delay every read. And Pebble 2.1.7 panics when such a snapshot is closed during an excise.
type pebbleView struct {
	e    *pebbleEngine
	base *pebble.Iterator // nil after Close, or if the engine was closed or had failed at NewView
	// lent is true while a pebbleIter uses base. If the view is closed meanwhile, that pebbleIter closes base.
	lent  bool
	watch watch
}

func (e *pebbleEngine) NewView() storage.View {
	v := &pebbleView{e: e}
	if err := e.enterRead(); err != nil {
		return v
	}
	defer e.leaveRead()
	base, err := e.db.NewIterWithContext(&e.watchContext, &pebble.IterOptions{UseL6Filters: e.filtersFit.Load()})
	if err != nil {
		e.fail.set(fmt.Errorf("new view: %w", err)) // cannot happen with the current Pebble
		return v
	}
	v.base = base
	return v
}

// enter begins a call of the view. It fails if the view is closed, or if the engine is closed or has failed. Otherwise
// the engine stays open until the caller calls pebbleEngine.leave.
func (v *pebbleView) enter() error {
	if err := v.e.enter(); err != nil {
		v.watch.endRead(err)
		return err
	}
	if v.base == nil {
		v.e.leave()
		return ErrClosed
	}
	return nil
}

func (v *pebbleView) Get(key []byte) ([]byte, error) {
	if err := v.enter(); err != nil {
		return nil, err
	}
	defer v.e.leave()
	i, err := v.open(storage.IterOptions{})
	if err != nil {
		return nil, err
	}
	var value []byte
	found := i.finishSeek(i.it.SeekPrefixGE(key) && keys.Compare(i.it.Key(), key) == 0)
	if found {
		value = append(make([]byte, 0, len(i.value)), i.value...)
	}
	if err := i.Close(); err != nil {
		return nil, err
	}
	if !found {
		return nil, storage.ErrNotFound
	}
	return value, nil
}

func (v *pebbleView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	if err := v.enter(); err != nil {
		return nil, err
	}
	defer v.e.leave()
	i, err := v.open(o)
	if err != nil {
		return nil, err
	}
	return &i, nil
}

// open returns an iterator over the view. If possible it lends out base, so that consecutive reads reuse the open
// tables and loaded blocks. It clones base instead if base is in use, if base has an error, or if o asks for a
// timestamp filter.
func (v *pebbleView) open(o storage.IterOptions) (pebbleIter, error) {
	if !v.lent && o.MaxTS == 0 && v.base.Error() == nil {
		v.lent = true
		v.base.SetBounds(o.Lower, o.Upper)
		return pebbleIter{e: v.e, it: v.base, view: v, borrowed: true, lower: o.Lower, upper: o.Upper}, nil
	}
	it, err := v.base.CloneWithContext(&v.e.watchContext, pebble.CloneOptions{IterOptions: v.e.iterOptions(o)})
	v.watch.endRead(err)
	return pebbleIter{e: v.e, it: it, view: v, lower: o.Lower, upper: o.Upper}, classify(err)
}

// Close implements storage.View. It also works on a failed engine. A second call does nothing.
func (v *pebbleView) Close() error {
	v.unwatch()
	v.e.closeMu.RLock()
	defer v.e.closeMu.RUnlock()
	base := v.base
	v.base = nil
	if base == nil || v.lent {
		return nil
	}
	return classify(base.Close())
}
