package engine_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/enginetest"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// story carries out one step of a workload with all kinds of writes of a store. It returns the effect of the step as a
// batch, and whether the step is synced.
func story(fs engine.FS, e engine.Engine, step int) (b *storage.Batch, sync bool, err error) {
	b = &storage.Batch{}
	i := uint64(step)
	entry := []byte(strings.Repeat("e", 20_000))
	switch {
	case step%13 == 12: // a range snapshot
		span := engine.Span{Start: keys.Data([]byte("m")), End: keys.Data([]byte("n"))}
		path := "/disk/snapshot"
		f, err := engine.CreateFile(fs, path)
		if err != nil {
			return b, true, err
		}
		w := engine.NewTableWriter(f)
		value := fmt.Appendf(nil, "snapshot %d", step)
		if err := errors.Join(w.Set(keys.Version([]byte("m"), 7), value), finish(w), f.Close()); err != nil {
			return b, true, err
		}
		var local storage.Batch
		local.DeleteRange(keys.LogEntry(1, 0), keys.LogEntry(1, 1<<40))
		local.Set(keys.Local(1, keys.KindApplied), fmt.Append(nil, step))
		b.DeleteRange(span.Start, span.End)
		b.Set(keys.Version([]byte("m"), 7), value)
		b.Append(&local)
		in := engine.Ingest{Tables: []string{path}, Excise: span, Local: &local}
		return b, true, e.IngestAndExcise(context.Background(), in)
	case step%5 == 4: // a truncation
		b.DeleteRange(keys.LogEntry(1, 0), keys.LogEntry(1, i-3))
		b.Set(keys.Local(1, keys.KindTruncated), fmt.Append(nil, step))
	case step%3 == 2: // an apply
		b.Set(keys.Version([]byte("m"), 100), entry)
		b.Set(keys.Local(1, keys.KindApplied), fmt.Append(nil, step))
	default: // an append
		b.Set(keys.LogEntry(1, i), entry)
		sync = true
	}
	return b, sync, e.Commit(b, sync)
}

func finish(w *engine.TableWriter) error {
	_, err := w.Finish()
	return err
}

const storySteps = 40

// stride is the distance between two places where a test breaks the disk: 1, or 8 with -short, because the race
// detector makes each of them much slower.
func stride() int {
	if testing.Short() {
		return 8
	}
	return 1
}

// survivor opens fs and checks that its state is possible after a crash.
func survivor(fs engine.FS, past *enginetest.History) error {
	e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs, MemTableBytes: 256 << 10, CacheBytes: 1 << 20})
	if err != nil {
		return err
	}
	_, err = past.RecoveredState(e)
	return errors.Join(err, e.Close())
}

// Power fails at every operation on a file. The disk then holds a prefix of the steps with all durable ones.
func TestCrashAtEveryFileOperation(t *testing.T) { withEachLog(t, crashAtEveryFileOperation) }

func crashAtEveryFileOperation(t *testing.T, open opener) {
	disk := engine.NewCrashableMemFS()
	var mu sync.Mutex
	var past enginetest.History
	past.Add(nil, true)
	type moment struct {
		disk    *engine.CrashableFS
		durable int
	}
	var moments []moment
	fs := faultfs.InjectFS(disk, faultfs.FaultRule{
		Ops: faultfs.FaultWrite | faultfs.FaultSync | faultfs.FaultCreate | faultfs.FaultRemove | faultfs.FaultRename,
		Active: func() bool {
			mu.Lock()
			defer mu.Unlock()
			moments = append(moments, moment{disk.CrashClone(), past.Durable})
			return false
		},
	})
	e, err := open(storeDir, engine.Options{FS: fs, MemTableBytes: 256 << 10, CacheBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	for step := range storySteps {
		b, sync, err := story(fs, e, step)
		if err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		past.Add(past.Latest().Apply(b), sync)
		mu.Unlock()
		if step == storySteps/2 { // a purge replaces the write-ahead logs, and changes no key
			if err := e.Purge(t.Context(), engine.Span{Start: keys.LogEntry(1, 0), End: keys.LogEntry(1, 1<<40)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d moments", len(moments))
	for i := 0; i < len(moments); i += stride() {
		m := moments[i]
		past := enginetest.History{States: past.States, Durable: m.durable}
		if err := survivor(m.disk, &past); err != nil {
			t.Fatalf("crash before operation %d: %v", i, err)
		}
	}
}

// Any operation on a file fails, even if only once. Then OnFatal is called once, every later call returns the error,
// and all acknowledged writes survive a restart and a power loss.
func TestFaultAtEveryFileOperation(t *testing.T) { withEachLog(t, faultAtEveryFileOperation) }

func faultAtEveryFileOperation(t *testing.T, open opener) {
	for _, c := range []struct {
		name  string
		err   error
		want  error
		ops   faultfs.FaultOp
		count int
		step  int // every how many operations: they must not be so many that the test is slow
	}{
		{"disk full", syscall.ENOSPC, engine.ErrDiskFull, faultfs.FaultWrite | faultfs.FaultCreate, 0, 5},
		{"disk full for a moment", syscall.ENOSPC, engine.ErrDiskFull, faultfs.FaultWrite, 1, 4},
		{"sync fails", syscall.EIO, syscall.EIO, faultfs.FaultSync, 1, 2},
		{"disk is gone", syscall.EIO, syscall.EIO,
			faultfs.FaultWrite | faultfs.FaultSync | faultfs.FaultCreate | faultfs.FaultRename | faultfs.FaultRemove, 0, 7},
	} {
		t.Run(c.name, func(t *testing.T) {
			for skip := 0; ; skip += c.step * stride() {
				rule := faultfs.FaultRule{Ops: c.ops, Path: storeDir, Skip: skip, Count: c.count, Err: c.err}
				done, err := faultyStory(open, rule, c.want)
				if err != nil {
					t.Fatalf("fault at operation %d: %v", skip, err)
				}
				if done {
					t.Logf("%d operations", skip)
					return
				}
			}
		})
	}
}

// faultyStory runs the story under rule. done is true if no operation failed.
func faultyStory(open opener, rule faultfs.FaultRule, want error) (done bool, err error) {
	disk := engine.NewCrashableMemFS()
	fs := faultfs.InjectFS(disk, rule)
	var fatal atomic.Int32
	var past enginetest.History
	past.Add(nil, true)
	o := engine.Options{FS: fs, MemTableBytes: 256 << 10, CacheBytes: 1 << 20, OnFatal: func(err error) {
		fatal.Add(1)
		if !errors.Is(err, want) || !errors.Is(err, engine.ErrFailed) {
			fatal.Add(100)
		}
	}}
	e, err := open(storeDir, o)
	if err != nil {
		if !errors.Is(err, want) || fatal.Load() != 0 {
			return false, fmt.Errorf("open: %w, and %d calls of OnFatal", err, fatal.Load())
		}
		return false, errors.Join(survivor(disk.CrashClone(), &past), survivor(disk, &past))
	}
	var failed error
	for step := range storySteps {
		b, sync, err := story(fs, e, step)
		if failed != nil && fatal.Load() > 0 && !errors.Is(err, engine.ErrFailed) && !errors.Is(err, want) {
			return false, fmt.Errorf("step %d after a failure: %v", step, err)
		}
		if err != nil {
			failed = err
		}
		// The failed step may have taken effect.
		past.Add(past.Latest().Apply(b), sync && err == nil)
		if failed != nil && fatal.Load() > 0 {
			_, err := e.Get(keys.Local(1, keys.KindApplied))
			_, err2 := e.NewIter(storage.IterOptions{})
			if !errors.Is(err, engine.ErrFailed) || !errors.Is(err2, engine.ErrFailed) {
				return false, fmt.Errorf("reads after a failure: %v, %v", err, err2)
			}
		} else if failed != nil {
			break // an ingest failed while it was prepared, which is no failure of the store
		}
	}
	crashed := disk.CrashClone()
	if cerr := e.Close(); cerr == nil && fatal.Load() > 0 {
		return false, errors.New("close says nothing of the failure")
	}
	if n := fatal.Load(); n > 1 || failed != nil && !errors.Is(failed, want) {
		return false, fmt.Errorf("%d calls of OnFatal, first error %v", n, failed)
	}
	// After a restart of the process all writes are present. The lock of an engine that could not be closed may be held.
	restarted := disk.MemFS.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
	err = errors.Join(survivor(crashed, &past), survivor(disk.CrashClone(), &past), survivor(restarted, &past))
	return failed == nil && fatal.Load() == 0, err
}

// Pebble writes its log into recycled files after the first rotation. Injected faults must reach those too.
func TestFaultsReachRecycledLog(t *testing.T) {
	disk := engine.MemFS()
	if err := engine.WriteFile(disk, "/000001.log", []byte("old")); err != nil {
		t.Fatal(err)
	}
	fs := faultfs.InjectFS(disk, faultfs.FaultRule{
		Ops: faultfs.FaultWrite | faultfs.FaultSync, Path: "000002.log", Err: syscall.EIO,
	})
	f, err := fs.ReuseForWrite("/000001.log", "/000002.log", "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write([]byte("new")); !errors.Is(err, syscall.EIO) {
		t.Errorf("write: %v", err)
	}
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("sync: %v", err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
}

// Writers that wait for a flush which cannot succeed get an error.
func TestFailedFlushFreesStalledWriters(t *testing.T) {
	fs := faultfs.InjectFS(engine.NewCrashableMemFS(), faultfs.FaultRule{
		Ops: faultfs.FaultWrite, Path: ".sst", Err: syscall.ENOSPC,
	})
	e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs, MemTableBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	var writers sync.WaitGroup
	for w := range 8 {
		writers.Go(func() {
			var b storage.Batch
			b.Set(keys.LogEntry(1, uint64(w)), make([]byte, 10_000))
			var err error
			for err == nil {
				err = e.Commit(&b, w%2 == 0)
			}
			if !errors.Is(err, engine.ErrDiskFull) {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	if err := e.Close(); !errors.Is(err, engine.ErrDiskFull) {
		t.Error(err)
	}
}

// walFile returns the newest file of the log and its content.
func walFile(t *testing.T, fs engine.FS) (path string, data []byte) {
	t.Helper()
	names, err := fs.List(storeDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range names {
		if p := fs.PathJoin(storeDir, n); strings.HasSuffix(n, ".log") && p > path {
			path = p
		}
	}
	return path, readFile(t, fs, path)
}

func readFile(t *testing.T, fs engine.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return data
}

// A store with a torn or damaged log opens with a prefix of the batches, or fails with ErrCorrupt. No batch is
// missing in the middle.
func TestDamagedLogTail(t *testing.T) {
	disk := engine.NewCrashableMemFS()
	// The crash comes before any of the batches is recorded as synced.
	e, err := engine.OpenPebble(storeDir, engine.Options{FS: disk, RecordInterval: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	var past enginetest.History
	past.Add(nil, true)
	var ends []int // length of the log after each step
	for step := range 12 {
		var b storage.Batch
		b.Set(keys.LogEntry(1, uint64(step)), bytes.Repeat([]byte{byte(step)}, 5000)) // some batches span log blocks
		if err := e.Commit(&b, true); err != nil {
			t.Fatal(err)
		}
		past.Add(past.Latest().Apply(&b), true)
		_, data := walFile(t, disk.CrashClone())
		ends = append(ends, len(data))
	}
	crashed := disk.CrashClone()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	path, whole := walFile(t, crashed)
	const block = 32 << 10 // damage in the last block cannot be told from a torn end
	outcomes := map[string]int{}
	try := func(what string, at int, data []byte) {
		fs := crashed.CrashClone()
		if err := engine.WriteFile(fs, path, data); err != nil {
			t.Fatal(err)
		}
		// Batches that end before the damage must be there, if the store opens.
		durable := 0
		for i, end := range ends {
			if end <= at {
				durable = i + 1
			}
		}
		h := enginetest.History{States: past.States, Durable: durable}
		err := survivor(fs, &h)
		outcomes[fmt.Sprintf("%s: corrupt %v", what, errors.Is(err, engine.ErrCorrupt))]++
		if err != nil && !errors.Is(err, engine.ErrCorrupt) || what == "flip" && at < block && err == nil {
			t.Errorf("%s at %d of %d: %v", what, at, len(whole), err)
		}
	}
	for at := 0; at < len(whole); at += 1009 * stride() {
		try("cut", at, whole[:at])
		flipped := bytes.Clone(whole)
		flipped[at] ^= 0x40
		try("flip", at, flipped)
		zeroed := bytes.Clone(whole)
		clear(zeroed[at:])
		try("zeroes from", at, zeroed)
	}
	try("garbage after", len(whole), append(bytes.Clone(whole), bytes.Repeat([]byte{0xa5}, 4000)...))
	t.Log(outcomes)
	if outcomes["flip: corrupt true"] == 0 || outcomes["cut: corrupt false"] == 0 {
		t.Errorf("the damage does not reach the log: %v", outcomes)
	}
}

// After a failure the disk does not change. Pebble continues to run, and would remove logs after a flush without
// effect.
func TestFailureFreezesTheDisk(t *testing.T) {
	disk := engine.MemFS().(*vfs.MemFS)
	for _, name := range []string{"/000001.log", "/000002.sst"} {
		if err := engine.WriteFile(disk, name, []byte("precious")); err != nil {
			t.Fatal(err)
		}
	}
	fs, open, err := engine.FrozenFS(disk, "/000003.log")
	if err != nil {
		t.Fatal(err)
	}
	before := disk.String()
	ops := map[string]func() error{
		"write":   func() error { _, err := open.Write([]byte("x")); return err },
		"writeat": func() error { _, err := open.WriteAt([]byte("x"), 0); return err },
		"sync":    func() error { return open.Sync() },
		"create": func() error {
			f, err := fs.Create("/000001.log", "pebble-wal")
			if err != nil {
				return err
			}
			_, err = f.Write([]byte("x"))
			return errors.Join(err, f.Sync(), f.Close())
		},
		"reuse":     func() error { _, err := fs.ReuseForWrite("/000001.log", "/000004.log", ""); return err },
		"readwrite": func() error { _, err := fs.OpenReadWrite("/000005.log", ""); return err },
		"link":      func() error { return fs.Link("/000001.log", "/000006.log") },
		"rename":    func() error { return fs.Rename("/000001.log", "/000007.log") },
		"remove":    func() error { return fs.Remove("/000001.log") },
		"removeall": func() error { return fs.RemoveAll("/000002.sst") },
		"mkdir":     func() error { return fs.MkdirAll("/dir", 0o755) },
		"close":     func() error { return open.Close() },
	}
	for _, name := range slices.Sorted(maps.Keys(ops)) {
		if err := ops[name](); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if after := disk.String(); after != before {
			t.Fatalf("%s changed the disk:\n%sto\n%s", name, before, after)
		}
	}
	if _, err := fs.Create("/000008.sst", "pebble-compaction"); err == nil {
		t.Error("a compaction goes on")
	}
}

// The first start ends after it has written the marker. The second start creates Pebble's files, and must replace the
// first write-ahead log as well.
func TestDamagedLogAfterInterruptedFirstStart(t *testing.T) {
	disk := engine.NewCrashableMemFS()
	rule := faultfs.FaultRule{Ops: faultfs.FaultCreate, Path: "MANIFEST", Err: syscall.EIO}
	fs := faultfs.InjectFS(disk, rule)
	if _, err := engine.OpenPebble(storeDir, engine.Options{FS: fs}); !errors.Is(err, syscall.EIO) {
		t.Fatalf("first start: %v", err)
	}
	e, err := engine.OpenPebble(storeDir, engine.Options{FS: disk})
	if err != nil {
		t.Fatal(err)
	}
	for step := range uint64(20) {
		var b storage.Batch
		b.Set(keys.LogEntry(1, step), make([]byte, 5000))
		if err := e.Commit(&b, true); err != nil {
			t.Fatal(err)
		}
	}
	crashed := disk.CrashClone()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	path, data := walFile(t, crashed)
	data[10_000] ^= 1
	if err := engine.WriteFile(crashed, path, data); err != nil {
		t.Fatal(err)
	}
	_, err = engine.OpenPebble(storeDir, engine.Options{FS: crashed})
	if !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("opened a store with a damaged log: %v", err)
	}
}
