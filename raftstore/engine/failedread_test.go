package engine_test

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

const walkedKeys, walkedVersions = 200, 50

func walkedKey(i int) []byte { return fmt.Appendf(nil, "%08d", i) }

// storeInsideDeletion leaves a closed store whose table has keys with many versions, inside an older range deletion. The
// log has the last key, to which an iterator can go on if it loses the table.
func storeInsideDeletion(t *testing.T, fs engine.FS) {
	e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs, ScrubDelay: time.Hour, MemTableBytes: 64 << 20})
	must(t, err)
	var first, second storage.Batch
	first.DeleteRange(keys.Data(walkedKey(0)), keys.Data(walkedKey(walkedKeys)))
	for i := range walkedKeys - 1 {
		for version := range walkedVersions {
			first.Set(keys.Version(walkedKey(i), proto.Timestamp(1+version)), fmt.Append(nil, i, version))
		}
	}
	second.Set(keys.Version(walkedKey(walkedKeys-1), 1), nil)
	must(t, errors.Join(e.Commit(&first, true), engine.FlushOrCompact(e, false)))
	must(t, errors.Join(e.Commit(&second, true), e.Close()))
}

// walk is a way to visit the keys of storeInsideDeletion.
type walk struct {
	name    string
	reverse bool
	move    func(it storage.Iter, to int) bool // from a key's neighbour to that key
}

func walks() []walk {
	steps := func(step func() bool) (ok bool) {
		for range walkedVersions {
			if ok = step(); !ok {
				break
			}
		}
		return ok
	}
	return []walk{
		{"NextPrefix", false, func(it storage.Iter, _ int) bool { return it.NextPrefix() }},
		{"Next", false, func(it storage.Iter, _ int) bool { return steps(it.Next) }},
		{"SeekGE", false, func(it storage.Iter, to int) bool { return it.SeekGE(keys.Data(walkedKey(to))) }},
		{"SeekPrefixGE", false, func(it storage.Iter, to int) bool { return it.SeekPrefixGE(keys.Data(walkedKey(to))) }},
		{"Prev", true, func(it storage.Iter, _ int) bool { return steps(it.Prev) }},
		{"SeekLT", true, func(it storage.Iter, to int) bool { return it.SeekLT(keys.Data(walkedKey(to + 1))) }},
	}
}

// run visits the keys, and returns the iterator's error. No key may be skipped.
func (w walk) run(t *testing.T, r storage.Reader) error {
	t.Helper()
	it, err := r.NewIter(storage.IterOptions{})
	must(t, err)
	at, step := 0, 1
	if w.reverse {
		at, step = walkedKeys-1, -1
	}
	visited := 0
	for ok := it.SeekGE(keys.Data(walkedKey(at))); ok; ok = w.move(it, at) {
		if key, _ := it.Item(); !bytes.HasPrefix(key, keys.Data(walkedKey(at))) {
			t.Errorf("the iterator is at %q instead of key %d", key, at)
			break
		}
		if at, visited = at+step, visited+1; visited == walkedKeys {
			break
		}
	}
	if err = it.Close(); err == nil && visited != walkedKeys {
		t.Errorf("the walk has ended after %d keys, without an error", visited)
	}
	return err
}

// closingReader is a store that is open for writing or for reading only.
type closingReader interface {
	storage.Reader
	Close() error
}

// forEachWalk runs a test for each walk, and each way to open a store.
func forEachWalk(t *testing.T, test func(*testing.T, walk, func(engine.FS) (closingReader, error))) {
	for name, open := range map[string]func(engine.FS) (closingReader, error){
		"read-write": func(fs engine.FS) (closingReader, error) {
			return engine.OpenPebble(storeDir, engine.Options{FS: fs, ScrubDelay: time.Hour})
		},
		"read-only": func(fs engine.FS) (closingReader, error) { return engine.OpenReadOnly(fs, storeDir) },
	} {
		for _, w := range walks() {
			t.Run(name+"/"+w.name, func(t *testing.T) { withFailingStarts(t, func(t *testing.T) { test(t, w, open) }) })
		}
	}
}

func TestEachMoveReportsAFailedRead(t *testing.T) {
	forEachWalk(t, func(t *testing.T, w walk, open func(engine.FS) (closingReader, error)) {
		fs := engine.MemFS()
		storeInsideDeletion(t, fs)
		files := imageOf(t, fs)
		for _, errno := range []syscall.Errno{syscall.EIO, syscall.ENOMEM} {
			for _, skip := range []int{1, 4, 12} { // from the opening of the table to its data blocks
				var active atomic.Bool
				r, err := open(faultfs.InjectFS(files.disk(t),
					faultfs.FaultRule{Ops: faultfs.FaultRead, Path: ".sst", Skip: skip, Active: active.Load, Err: errno}))
				must(t, err)
				synctest.Wait() // for Pebble's own reads
				active.Store(true)
				if err := w.run(t, r); !errors.Is(err, errno) {
					t.Errorf("read %d has failed with %v, and the walk with %v", skip, errno, err)
				}
				if active.Store(false); errno == syscall.ENOMEM {
					must(t, w.run(t, r))
				}
				_ = r.Close() // returns the engine's failure
			}
		}
	})
}

func TestEachMoveReportsAChangedBlock(t *testing.T) {
	forEachWalk(t, func(t *testing.T, w walk, open func(engine.FS) (closingReader, error)) {
		fs := engine.MemFS()
		storeInsideDeletion(t, fs)
		files := imageOf(t, fs)
		name := files.newest(".sst")
		table, err := fs.Open(fs.PathJoin(storeDir, name))
		must(t, err)
		blocks, err := engine.BlocksOf(table)
		must(t, err)
		for i, block := range blocks["data"][:2] {
			r, err := open(files.with(name, flip(files[name], int(block.Offset), 0)).disk(t))
			must(t, err)
			if err := w.run(t, r); !errors.Is(err, engine.ErrCorrupt) {
				t.Errorf("block %d has changed, and the walk returns %v", i, err)
			}
			_ = r.Close() // returns the engine's failure
		}
	})
}
