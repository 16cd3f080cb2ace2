package engine_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/enginetest"
)

const storeDir = "/disk/store"

// openPebble opens an engine on a file system that can crash.
func openPebble() (*enginetest.Harness, error) {
	disk := engine.NewCrashableMemFS()
	h := &enginetest.Harness{Dir: "/disk"}
	open := func() (err error) {
		h.FS = disk
		h.Engine, err = engine.OpenPebble(storeDir, engine.Options{FS: disk, MemTableBytes: 256 << 10, CacheBytes: 1 << 20})
		return err
	}
	calls := 0
	h.FlushOrCompact = func() error {
		calls++
		return engine.FlushOrCompact(h.Engine, calls%2 == 0)
	}
	h.Reopen = func() error { return errors.Join(h.Engine.Close(), open()) }
	h.Crash = func(int) error {
		old, clone := h.Engine, disk.CrashClone()
		disk = clone
		return errors.Join(old.Close(), open())
	}
	h.Close = func() error { return h.Engine.Close() }
	return h, open()
}

// openMem opens an engine in memory.
func openMem() (*enginetest.Harness, error) {
	disk, fs := engine.NewMemDisk(), engine.MemFS()
	h := &enginetest.Harness{Dir: "/", FS: fs}
	open := func() (err error) {
		h.Engine, err = engine.OpenMem(disk, engine.Options{FS: fs})
		return err
	}
	h.FlushOrCompact = func() error { return nil }
	h.Reopen = func() error { return errors.Join(h.Engine.Close(), open()) }
	h.Crash = func(keep int) error {
		disk.Crash(keep % (disk.Unsynced() + 1))
		return open()
	}
	h.Close = func() error { return h.Engine.Close() }
	return h, open()
}

func TestPebbleConformance(t *testing.T) { enginetest.RunConformance(t, openPebble) }

func TestMemConformance(t *testing.T) { enginetest.RunConformance(t, openMem) }

func TestPebbleModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { enginetest.RunModel(t, openPebble) })
}

func TestMemModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { enginetest.RunModel(t, openMem) })
}

// A view sees all of an ingest or nothing, whenever it is taken.
func TestViewsSeeIngestsWhole(t *testing.T) {
	h, err := openPebble()
	if err != nil {
		t.Fatal(err)
	}
	a, b, local := keys.Data([]byte("ma")), keys.Version([]byte("mz"), 1), keys.Local(1, keys.KindApplied)
	span := engine.Span{Start: keys.Data([]byte("m")), End: keys.Data([]byte("n"))}
	ingest := func(round int) error {
		v := fmt.Append(nil, round)
		var l storage.Batch
		l.Set(local, v)
		return h.Ingest(span, []enginetest.KV{{Key: a, Value: v}, {Key: b, Value: v}}, &l)
	}
	if err := ingest(0); err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				view := h.Engine.NewView()
				x, err1 := view.Get(a)
				y, err2 := view.Get(b)
				z, err3 := view.Get(local)
				if err := errors.Join(err1, err2, err3, view.Close()); err != nil || !bytes.Equal(x, y) || !bytes.Equal(y, z) {
					t.Errorf("view %d: %q, %q, %q, %v", n, x, y, z, err)
					return
				}
			}
		})
	}
	for round := range 60 {
		var w storage.Batch
		w.Set(keys.Data([]byte("mm")), []byte("x")) // makes some ingests overlap the memtable
		if round%3 == 0 {
			err = h.Engine.Commit(&w, false)
		}
		if err := errors.Join(err, ingest(round)); err != nil {
			t.Fatal(err)
		}
	}
	close(stop)
	readers.Wait()
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestMemCrashKeepsAPrefix(t *testing.T) {
	for keep := range 4 {
		disk := engine.NewMemDisk()
		e, err := engine.OpenMem(disk, engine.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := engine.OpenMem(disk, engine.Options{}); !errors.Is(err, engine.ErrLocked) {
			t.Errorf("opened twice: %v", err)
		}
		for i := range 5 {
			var b storage.Batch
			b.Set(keys.LogEntry(1, uint64(i)), nil)
			if err := e.Commit(&b, i == 1); err != nil {
				t.Fatal(err)
			}
		}
		if n := disk.Unsynced(); n != 3 {
			t.Errorf("%d unsynced", n)
		}
		view := e.NewView()
		disk.Crash(keep)
		if _, err := view.Get(keys.LogEntry(1, 0)); !errors.Is(err, engine.ErrClosed) {
			t.Errorf("view after the crash: %v", err)
		}
		if err := e.Commit(&storage.Batch{}, true); !errors.Is(err, engine.ErrClosed) {
			t.Errorf("commit after the crash: %v", err)
		}
		if e, err = engine.OpenMem(disk, engine.Options{}); err != nil {
			t.Fatal(err)
		}
		for i := range 5 {
			_, err := e.Get(keys.LogEntry(1, uint64(i)))
			if lives := err == nil; lives != (i < 2+keep) {
				t.Errorf("keep %d: entry %d lives: %v", keep, i, lives)
			}
		}
	}
}

// After thousands of synced batches the in-memory engine writes checkpoints. A crash still leaves a prefix.
func TestMemCrashAfterSettling(t *testing.T) {
	disk := engine.NewMemDisk()
	e, err := engine.OpenMem(disk, engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var past enginetest.History
	past.Add(nil, true)
	for i := range 3000 {
		var b storage.Batch
		b.Set(keys.LogEntry(1, uint64(i%50)), fmt.Append(nil, i))
		sync := i < 2990 && i%3 == 0
		if err := e.Commit(&b, sync); err != nil {
			t.Fatal(err)
		}
		past.Add(past.Latest().Apply(&b), sync)
	}
	disk.Crash(4)
	if e, err = engine.OpenMem(disk, engine.Options{}); err != nil {
		t.Fatal(err)
	}
	diff, err := past.States[past.Durable+4].Diff(e)
	if err != nil || diff != "" {
		t.Error(diff, err)
	}
}

// Deleted data leaves the disk when its span is compacted, even without new writes.
func TestCompactFreesSpace(t *testing.T) {
	e, err := engine.OpenPebble("/store", engine.Options{FS: engine.MemFS(), MemTableBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	value := make([]byte, 64<<10)
	for i := range 200 {
		_, _ = rand.Read(value) // never fails
		b := &storage.Batch{}
		b.Set(keys.Data(fmt.Appendf(nil, "key%03d", i)), value)
		if err := e.Commit(b, false); err != nil {
			t.Fatal(err)
		}
	}
	b := &storage.Batch{}
	for i := range 190 {
		b.Delete(keys.Data(fmt.Appendf(nil, "key%03d", i)))
	}
	if err := e.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	lower, upper := keys.DataSpan(nil, nil)
	if _, err := e.Compact(t.Context(), engine.Span{Start: lower, End: upper}, false); err != nil {
		t.Fatal(err)
	}
	if held := e.Metrics().TableBytes; held > 2<<20 {
		t.Errorf("the tables of 10 values of 64 KiB hold %d bytes", held)
	}
	if got, err := e.Get(keys.Data([]byte("key195"))); err != nil || len(got) != len(value) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// Pebble repeats a flush that an excise has cancelled: the engine goes on.
func TestCancelledFlushIsNoFailure(t *testing.T) {
	e, err := engine.OpenPebble(t.TempDir(), engine.Options{OnFatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	engine.CancelFlush(e)
	var b storage.Batch
	b.Set(keys.Data([]byte("k")), []byte("v"))
	if err := errors.Join(e.Commit(&b, true), e.Close()); err != nil {
		t.Error(err)
	}
}
