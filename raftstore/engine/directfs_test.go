package engine_test

import (
	"bytes"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// opener is engine.OpenPebble, with one way of writing the log.
type opener = func(dir string, o engine.Options) (engine.Engine, error)

// withEachLog runs a test with the ordinary log, and with the direct one. The test reads the results with engine.OpenPebble, which
// does not use package directlog on a file system in memory. So it sees them as a release without that package does.
func withEachLog(t *testing.T, test func(*testing.T, opener)) {
	t.Run("cached", func(t *testing.T) { test(t, engine.OpenPebble) })
	t.Run("direct", func(t *testing.T) {
		var disk engine.ImitatedDisk
		if test(t, disk.OpenPebble); disk.Writes() == 0 {
			t.Error("no write was direct")
		}
	})
}

// Damage that is found in a log without zeros at its end is also found in one with them, even without the file Synced.
func TestZeroedTailHidesNoDamage(t *testing.T) {
	crash := func(open opener) (files image, log string) {
		disk := engine.NewCrashableMemFS()
		e, err := open(storeDir, engine.Options{FS: disk, RecordInterval: time.Hour})
		must(t, err)
		for step := range 20 {
			var b storage.Batch
			b.Set(keys.LogEntry(1, uint64(step)), bytes.Repeat([]byte{1}, 5000))
			must(t, e.Commit(&b, true))
		}
		files = imageOf(t, disk.CrashClone())
		must(t, e.Close())
		return files, files.newest(".log")
	}
	isRefused := func(files image) bool {
		e, err := engine.OpenPebble(storeDir, smallStore(files.disk(t)))
		if err == nil {
			must(t, e.Close())
		}
		return errors.Is(err, engine.ErrCorrupt)
	}
	cached, log := crash(engine.OpenPebble)
	direct, _ := crash(new(engine.ImitatedDisk).OpenPebble)
	if len(direct[log]) <= len(cached[log]) || isRefused(direct) {
		t.Fatalf("the direct log has %d bytes and the other %d, or it is refused without damage", len(direct[log]), len(cached[log]))
	}
	found := 0
	for at := 0; at < len(cached[log])-512; at += 4999 * stride() {
		for how, damage := range map[string]func([]byte) []byte{
			"a flip":          func(b []byte) []byte { return flip(b, at, 3) },
			"a zeroed sector": func(b []byte) []byte { b = bytes.Clone(b); clear(b[at : at+512]); return b },
		} {
			if !isRefused(cached.with(log, damage(cached[log]))) {
				continue
			}
			if found++; !isRefused(direct.with(log, damage(direct[log]))) {
				t.Errorf("%s at %d is not found", how, at)
			}
		}
	}
	if found == 0 {
		t.Error("no damage was found in either log")
	}
}

// Pebble accepts zeros only at the end of the newest log. So a start must retire a log that a crash has left, even one without
// rows, before it creates the next. Power fails again at every file operation of that start.
func TestSecondCrashAfterAZeroedTail(t *testing.T) {
	for _, content := range []string{"a torn write", "a sync without rows", "a row"} {
		first := engine.NewCrashableMemFS()
		e, err := new(engine.ImitatedDisk).OpenPebble(storeDir, smallStore(first))
		must(t, err)
		var b storage.Batch
		if content == "a row" {
			b.Set(keys.LogEntry(1, 1), []byte("kept"))
		}
		must(t, e.Commit(&b, true))
		files := imageOf(t, first.CrashClone())
		must(t, e.Close())
		if log := files.newest(".log"); content == "a torn write" {
			files = files.with(log, make([]byte, len(files[log]))).with(engine.Synced, nil)
		}
		disk := engine.NewCrashableMemFS()
		must(t, disk.MkdirAll(storeDir, 0o755))
		must(t, errors.Join(engine.SyncDir(disk, disk.PathDir(storeDir)), engine.SyncDir(disk, "/")))
		for name, data := range files {
			must(t, engine.WriteFile(disk, disk.PathJoin(storeDir, name), data))
		}
		var mu sync.Mutex
		var crashes []engine.FS
		fs := faultfs.InjectFS(disk, faultfs.FaultRule{Ops: faultfs.FaultWrite | faultfs.FaultSync, Active: func() bool {
			mu.Lock()
			defer mu.Unlock()
			crashes = append(crashes, disk.CrashClone())
			return false
		}})
		e, err = new(engine.ImitatedDisk).OpenPebble(storeDir, smallStore(fs))
		must(t, err)
		must(t, e.Close())
		if len(crashes) == 0 {
			t.Fatal("void: the start has written nothing")
		}
		for i, crashed := range crashes {
			e, err := engine.OpenPebble(storeDir, smallStore(crashed))
			if err != nil {
				t.Errorf("%s, crash %d of %d: %v", content, i, len(crashes), err)
				continue
			}
			if _, err := e.Get(keys.LogEntry(1, 1)); content == "a row" && err != nil {
				t.Errorf("crash %d: %v", i, err)
			}
			must(t, e.Close())
		}
	}
}
