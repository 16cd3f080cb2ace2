package engine_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/enginetest"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

const victim = "the-victim"

// storeWithTable leaves a closed store whose one table has keys with five versions, and a range deletion.
func storeWithTable(t *testing.T, fs engine.FS, dir string, keyCount, keyBytes int) {
	e, err := engine.OpenPebble(dir, engine.Options{FS: fs, ScrubDelay: time.Hour, MemTableBytes: 64 << 20})
	must(t, err)
	var b storage.Batch
	b.DeleteRange(keys.Data([]byte("x")), keys.Data([]byte("y")))
	for i := range keyCount {
		key := keys.Data(fmt.Appendf(nil, "%08d%*s", i, keyBytes, ""))
		for version := range 5 {
			value := make([]byte, 500)
			_, _ = rand.Read(value) // never fails
			b.Set(keys.Version(key, proto.Timestamp(1+version)), value)
		}
		if i == keyCount/4 {
			b.Set(keys.Data(fmt.Appendf(nil, "%08d-", i)), []byte(victim))
		}
	}
	must(t, errors.Join(e.Commit(&b, true), engine.FlushOrCompact(e, false), e.Close()))
}

// scrubFinds reports whether opening and scrubbing a store finds damage.
func scrubFinds(t *testing.T, fs engine.FS, dir string) bool {
	e, err := engine.OpenPebble(dir, engine.Options{FS: fs, ScrubDelay: time.Hour})
	if err == nil {
		engine.Scrub(e)
		err = e.Close()
	}
	if err != nil && !errors.Is(err, engine.ErrCorrupt) {
		t.Fatal(err)
	}
	return err != nil
}

// withFailingStarts runs test in a bubble. A start that meets damage returns at once and closes Pebble in the background, so
// the bubble waits for that.
func withFailingStarts(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute)
		test(t)
	})
}

func TestScrubFindsAChangedBitInEachKindOfBlock(t *testing.T) {
	withFailingStarts(t, func(t *testing.T) {
		fs := engine.MemFS()
		storeWithTable(t, fs, storeDir, 60, 9000) // long keys give the index two levels
		files := imageOf(t, fs)
		name := files.newest(".sst")
		table, err := fs.Open(fs.PathJoin(storeDir, name))
		must(t, err)
		blocks, err := engine.BlocksOf(table)
		must(t, err)
		if scrubFinds(t, files.disk(t), storeDir) {
			t.Fatal("the whole store counts as damaged")
		}
		for _, kind := range []string{"data", "index", "top index", "filter", "range deletions", "values", "index of values",
			"properties", "meta index", "footer"} {
			all := blocks[kind]
			if len(all) == 0 || all[0].Length == 0 {
				t.Errorf("the table has no block of the kind %q", kind)
				continue
			}
			for _, i := range []int{0, len(all) / 2, len(all) - 1} {
				at := int(all[i].Offset + min(all[i].Length/2, 40)) // Pebble searches for the bit from the start
				if !scrubFinds(t, files.with(name, flip(files[name], at, 0)).disk(t), storeDir) {
					t.Errorf("the scrub has missed a changed bit in block %d of the kind %q", i, kind)
				}
			}
		}
	})
}

func readAll(e engine.Engine) error {
	it, err := e.NewIter(storage.IterOptions{})
	if err != nil {
		return err
	}
	for ok := it.SeekGE(keys.Data(nil)); ok; ok = it.Next() {
	}
	return it.Close()
}

func TestABadSectorFailsTheEngine(t *testing.T) {
	for name, meet := range map[string]func(engine.Engine){
		"read":  func(e engine.Engine) { _ = readAll(e) },
		"scrub": engine.Scrub,
		"snapshot": func(e engine.Engine) {
			view := e.NewView()
			defer view.Close()
			if it, err := view.NewIter(storage.IterOptions{}); err == nil {
				for ok := it.SeekGE(keys.Data(nil)); ok; ok = it.Next() {
				}
				_ = it.Close()
			}
		},
		"compaction": func(e engine.Engine) {
			var b storage.Batch
			b.Set(keys.Data([]byte("0")), nil)
			b.Set(keys.Data([]byte("z")), nil)
			_ = errors.Join(e.Commit(&b, true), engine.FlushOrCompact(e, true))
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := engine.MemFS()
			storeWithTable(t, fs, storeDir, 400, 8)
			sector := enginetest.SpoilTable(t, fs, storeDir, victim)
			fatal := make(chan error, 1)
			e, err := engine.OpenPebble(storeDir, engine.Options{FS: sector, ScrubDelay: time.Hour, OnFatal: func(err error) { fatal <- err }})
			must(t, err)
			meet(e)
			select {
			case err = <-fatal:
			case <-time.After(time.Minute):
				t.Fatal("the engine has not failed")
			}
			_ = e.Close() // returns the failure
			unreadable, ok := errors.AsType[*engine.UnreadableError](err)
			if !ok || !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), sector.Path) {
				t.Fatalf("the engine has failed with: %v", err)
			}
			if !unreadable.Lasts(sector, storeDir) {
				t.Error("a bad sector counts as a passing fault")
			}
			if unreadable.Lasts(faultfs.InjectFS(fs, faultfs.FaultRule{Ops: faultfs.FaultRead, Err: syscall.EIO}), storeDir) {
				t.Error("a disk that reads nothing counts as a bad sector")
			}
			if sector.Bad.Store(false); unreadable.Lasts(sector, storeDir) || scrubFinds(t, sector, storeDir) {
				t.Error("the store stays damaged although its files can be read again")
			}
		})
	}
}

func TestWhichFailedReadsAreDamage(t *testing.T) {
	for _, c := range []struct {
		rule   faultfs.FaultRule
		damage bool
	}{
		{faultfs.FaultRule{Ops: faultfs.FaultRead, Err: syscall.EIO}, true},
		{faultfs.FaultRule{Ops: faultfs.FaultRead, Err: syscall.EBADMSG}, true},
		{faultfs.FaultRule{Ops: faultfs.FaultOpen, Err: syscall.EIO}, true},
		{faultfs.FaultRule{Ops: faultfs.FaultRead, Err: syscall.EIO, Count: 1}, false},
		{faultfs.FaultRule{Ops: faultfs.FaultOpen, Err: syscall.EMFILE}, false},
		{faultfs.FaultRule{Ops: faultfs.FaultRead, Err: syscall.ENOMEM}, false},
	} {
		fs := engine.MemFS()
		storeWithTable(t, fs, storeDir, 50, 8)
		var active atomic.Bool
		c.rule.Path, c.rule.Active = ".sst", active.Load
		e, err := engine.OpenPebble(storeDir, engine.Options{FS: faultfs.InjectFS(fs, c.rule), ScrubDelay: time.Hour})
		must(t, err)
		active.Store(true)
		engine.Scrub(e)
		active.Store(false)
		if err := errors.Join(readAll(e), e.Close()); errors.Is(err, engine.ErrCorrupt) != c.damage || c.rule.Count == 1 && err != nil {
			t.Errorf("%v in operations %b, %d times: %v", c.rule.Err, c.rule.Ops, c.rule.Count, err)
		}
	}
}

// The start refuses a store with an unreadable file, loses nothing, and succeeds once the file can be read.
func TestAnUnreadableFileAtTheStart(t *testing.T) {
	for _, file := range []string{engine.Marker, "MANIFEST", ".log", "OPTIONS"} {
		fs := engine.MemFS()
		e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs})
		must(t, err)
		var b storage.Batch
		b.Set(keys.Data([]byte("k")), []byte("value"))
		must(t, errors.Join(e.Commit(&b, true), e.Close()))
		bad := faultfs.InjectFS(fs, faultfs.FaultRule{Ops: faultfs.FaultRead, Path: file, Err: syscall.EIO})
		if _, err = engine.OpenReadOnly(bad, storeDir); !errors.Is(err, engine.ErrCorrupt) {
			t.Fatalf("with an unreadable %s, opening read-only returns %v", file, err)
		}
		// An abandoned start may keep the directory locked, so the next one gets a copy.
		if _, err = engine.OpenPebble(storeDir, engine.Options{FS: bad}); !errors.Is(err, engine.ErrCorrupt) {
			t.Fatalf("with an unreadable %s, the start returns %v", file, err)
		}
		e, err = engine.OpenPebble(storeDir, engine.Options{FS: imageOf(t, fs).disk(t)})
		must(t, err)
		if value, err := e.Get(keys.Data([]byte("k"))); err != nil || string(value) != "value" {
			t.Errorf("after %s was unreadable: %q, %v", file, value, err)
		}
		must(t, e.Close())
	}
}
