package rowcache

import (
	"bytes"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// iter is the storage.Iter of a View. It answers two kinds of moves from cells: the seek to a key's newest version, and
// a walk over the newest versions of a cell whose span equals the iterator's bounds. All others go to the store.
type iter struct {
	view   *View
	bounds storage.IterOptions
	store  storage.Iter // nil until it is needed
	err    error        // why store could not be opened

	// The cell that was used last. name is empty if there is none.
	name   []byte
	state  byte
	rows   rows
	buffer []byte // holds rows
	held   []byte // holds a value that is not in rows

	// The position. Unless it is atStore, the iterator of the store may be anywhere.
	at         position
	key, value []byte // of the row; key is an engine key
	following  rows   // inWalk: the rows after it

	read storage.Batch // the names and values of the cells that Close adds
}

type position byte

const (
	atNothing position = iota
	atStore
	atRow  // after SeekPrefixGE
	inWalk // after SeekGE or NextPrefix
)

// toStore makes the store's iterator the one that has the position. It returns false if it cannot be opened.
func (i *iter) toStore() bool {
	if i.store == nil && i.err == nil {
		if i.err = i.view.openStore(); i.err == nil {
			i.store, i.err = i.view.store.NewIter(i.bounds)
		}
	}
	if i.at = atStore; i.err != nil {
		i.at, i.store = atNothing, nil
	}
	return i.err == nil
}

func (i *iter) toRow(r row, at position) bool {
	i.at, i.value = at, r.value
	i.key = keys.AppendSuffix(keys.AppendData(i.key[:0], i.name, r.suffix), r.ts)
	return true
}

func (i *iter) SeekPrefixGE(target []byte) bool {
	key, ts, _ := keys.ParseData(target)
	if of, kind := mvcc.ConversationOf(key); kind != mvcc.OtherRow && of.Class == i.view.o.Class && ts <= keys.NewestVersion {
		if found, answered := i.seekInConversation(key, ts, of, kind); answered {
			return found
		}
	}
	of, bare := mvcc.CellOf(key), keys.Split(target) == len(target)
	if of.Class == i.view.o.Class && of.Trim == nil && ts <= keys.NewestVersion && i.load(key[:of.Length], of) {
		_, newest, _ := i.rows.find(key[of.Length:])
		if newest.ts == 0 {
			i.at = atNothing
			return false
		}
		if bare || newest.ts <= ts {
			return i.toRow(newest, atRow)
		}
	}
	return i.toStore() && i.store.SeekPrefixGE(target)
}

func (i *iter) SeekGE(target []byte) bool {
	if bytes.Equal(target, i.bounds.Lower) && keys.Split(target) == len(target) {
		name, _, _ := keys.ParseData(target)
		of := mvcc.CellOf(name)
		if of.Class == i.view.o.Class && of.Span && of.Length == len(name) &&
			bytes.Equal(i.endOf(name, of), i.bounds.Upper) && i.load(name, of) {
			i.at, i.following = inWalk, i.rows
			return i.NextPrefix()
		}
	}
	return i.toStore() && i.store.SeekGE(target)
}

func (i *iter) SeekLT(target []byte) bool { return i.toStore() && i.store.SeekLT(target) }

func (i *iter) NextPrefix() bool {
	if i.at != inWalk {
		return i.at == atStore && i.store.NextPrefix()
	}
	if len(i.following) == 0 {
		i.at = atNothing
		return false
	}
	var next row
	next, i.following = i.following.cut()
	return i.toRow(next, inWalk)
}

func (i *iter) Next() bool {
	from := i.at
	if from == atNothing || from == atStore {
		return from == atStore && i.store.Next()
	}
	if !i.toStore() || from == atRow && !i.store.SeekPrefixGE(i.key) || from == inWalk && !i.store.SeekGE(i.key) {
		return false
	}
	// With Options.Latched, garbage collection may have removed the row, and the seek has then passed it.
	k, _ := i.store.Item()
	return !bytes.Equal(k, i.key) || i.store.Next()
}

func (i *iter) Prev() bool {
	if i.at == atNothing || i.at == atStore {
		return i.at == atStore && i.store.Prev()
	}
	return i.SeekLT(i.key)
}

func (i *iter) Item() (key, value []byte) {
	switch i.at {
	case atNothing:
		return nil, nil
	case atStore:
		return i.store.Item()
	}
	return i.key, i.value
}

// keptBytesMax bounds iter.read in a pooled view.
const keptBytesMax = 256 << 10

// Close adds the cells that were read. Only now does the store's iterator tell whether "not found" was an error.
func (i *iter) Close() error {
	err := i.err
	if i.store != nil {
		err = i.store.Close()
	}
	if err == nil {
		for op := range i.read.Ops {
			i.view.add(&i.view.cache.classes[i.view.o.Class], op.Key, op.Value)
		}
	}
	if i.read.SizeBytes() > keptBytesMax {
		i.read = storage.Batch{}
	}
	i.read.Reset()
	*i = iter{view: i.view, name: i.name[:0], buffer: i.buffer, held: i.held, key: i.key, read: i.read}
	i.view.idle = append(i.view.idle, i)
	return err
}

// endOf returns the first engine key after a cell. It is valid until the iterator moves.
func (i *iter) endOf(name []byte, of mvcc.Cell) []byte {
	if !of.Span {
		i.key = keys.AppendData(i.key[:0], name, []byte{0})
	} else {
		i.key = keys.AppendData(i.key[:0], name[:len(name)-1], []byte{name[len(name)-1] + 1})
	}
	return i.key
}

// covers reports whether a whole cell lies within the iterator's bounds, which lie within the range.
func (i *iter) covers(name []byte, of mvcc.Cell) bool {
	i.key = keys.AppendData(i.key[:0], name, nil)
	return keys.Compare(i.bounds.Lower, i.key) <= 0 &&
		(i.bounds.Upper == nil || keys.Compare(i.endOf(name, of), i.bounds.Upper) <= 0)
}

// load sets i.name and i.rows to a cell, from the cache or else from the store. It returns false if the cell cannot be
// cached. It leaves the iterator without a position.
func (i *iter) load(name []byte, of mvcc.Cell) bool {
	if i.at = atNothing; bytes.Equal(name, i.name) {
		return true
	}
	if i.name = i.name[:0]; !i.covers(name, of) {
		return false
	}
	c, ok := i.view.find(&i.view.cache.classes[i.view.o.Class], name, &i.buffer)
	if ok = ok && (c.state != cellHeadSoFar || i.view.o.Sealer == nil); ok && c.usable() {
		i.view.hits++
	} else {
		i.view.misses++
	}
	if !ok {
		c, ok = i.fill(name, of)
	}
	if !ok || !c.usable() {
		return false
	}
	i.name, i.state, i.rows = append(i.name, name...), c.state, c.rows
	return true
}

// fill reads a cell from the store into i.buffer, and notes it for Close. It returns false if the cell has an intent.
func (i *iter) fill(name []byte, of mvcc.Cell) (_ cell, ok bool) {
	if !i.toStore() {
		return cell{}, false
	}
	if of.Conversation {
		return i.fillConversation(name, of)
	}
	seek := i.store.SeekPrefixGE
	if of.Span {
		seek = i.store.SeekGE
	}
	v, limit := i.view, i.view.cache.rowsBytesMax(of)
	i.buffer, i.key = appendCellHeader(i.buffer[:0], v.stamp, v.o.Since, cellComplete), keys.AppendData(i.key[:0], name, nil)
	headerBytes := len(i.buffer)
	var s sparse
	if of.Sparse {
		i.buffer = s.append(appendCellHeader(i.buffer[:0], v.stamp, v.o.Since, cellSparse))
	}
	for ok = seek(i.key); i.pastMarks(ok, seek); {
		k, stored := i.store.Item()
		key, ts, err := keys.ParseData(k)
		if err == nil && !bytes.HasPrefix(key, name) {
			break
		}
		if err != nil || ts == 0 {
			return cell{}, false
		}
		if of.Omits(stored) {
			s.omitted = max(s.omitted, ts)
			s.append(i.buffer[:headerBytes]) // in place, because its length stays the same
			ok = i.store.NextPrefix()
			continue
		}
		r := newRow(of, key, ts, stored)
		if len(i.buffer)-headerBytes+len(r.value) > limit {
			i.buffer = appendCellHeader(i.buffer[:0], v.stamp, v.o.Since, cellTooLarge)
			break
		}
		i.buffer = r.append(i.buffer)
		ok = of.Span && i.store.NextPrefix()
	}
	i.read.Set(name, i.buffer)
	return parseCell(i.buffer, v.stamp)
}

// pastMarks moves the store's iterator from marks to the versions that follow. ok says whether it has a position, and so does
// the result. A seek visits each level of the store, and a key seldom has several marks, so the first move is a step.
func (i *iter) pastMarks(ok bool, seek func([]byte) bool) bool {
	for first := true; ok; first = false {
		k, _ := i.store.Item()
		key, ts, err := keys.ParseData(k)
		if err != nil || ts <= keys.NewestVersion {
			break
		}
		if first {
			ok = i.store.Next()
			continue
		}
		i.key = keys.AppendSuffix(keys.AppendData(i.key[:0], key, nil), keys.NewestVersion)
		ok = seek(i.key)
	}
	return ok
}
