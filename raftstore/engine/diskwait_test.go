package engine_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// waitLog has "(" for each Pause, and ")" for each Resume.
type waitLog string

func (l *waitLog) Pause()  { *l += "(" }
func (l *waitLog) Resume() { *l += ")" }

func watchedView(e engine.Engine, l *waitLog) storage.View {
	view := e.NewView().(storage.DiskView)
	view.Watch(l)
	return view
}

// watchedGet reads a key of a filledStore.
func watchedGet(t *testing.T, e engine.Engine, key int, l *waitLog) {
	view := watchedView(e, l)
	_, err := view.Get(keys.Version(numberedKey(key), 7))
	if err = errors.Join(err, view.Close()); err != nil {
		t.Error(err)
	}
}

// storeWithReads returns a filledStore that has key 0 cached. Its further reads call fails.
func storeWithReads(t *testing.T, fails func() bool) engine.Engine {
	var ready atomic.Bool
	fs := faultfs.InjectFS(engine.MemFS(), faultfs.FaultRule{Ops: faultfs.FaultRead, Path: ".sst", Err: syscall.ENOMEM,
		Active: func() bool { return ready.Load() && fails() }})
	e := filledStore(t, engine.Options{FS: fs, MemTableBytes: 1 << 20, ScrubDelay: time.Hour})
	watchedGet(t, e, 0, new(waitLog))
	synctest.Wait()
	ready.Store(true)
	return e
}

// This test also fails if a new Go breaks the ids of goroutines, or a new Pebble waits for a block in another way.
func TestViewsReportTheirOwnWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := make(chan struct{})
		e := storeWithReads(t, func() bool { <-disk; return false })
		var logs [5]waitLog
		var wg sync.WaitGroup
		defer watchedView(e, &logs[4]).Close()
		wg.Go(func() { _, _ = e.Get(keys.Version(numberedKey(1500), 7)) }) // not watched
		for i, key := range []int{500, 500, 1000, 0} {                     // the second waits for the block of the first
			wg.Go(func() { watchedGet(t, e, key, &logs[i]) })
			synctest.Wait()
		}
		if logs != [5]waitLog{"(", "(", "("} {
			t.Errorf("while the disk is busy: %q", logs)
		}
		close(disk)
		if wg.Wait(); logs != [5]waitLog{"()", "()", "()"} {
			t.Errorf("afterwards: %q", logs)
		}
	})
}

func TestViewReportsAfterAnInnerViewButNotAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads := 0
		e := storeWithReads(t, func() bool { reads++; return reads == 2 })
		var outer, inner waitLog
		view := watchedView(e, &outer)
		defer view.Close()
		watchedGet(t, e, 500, &inner)
		_, failed := view.Get(keys.Version(numberedKey(1000), 7))
		_, err := view.Get(keys.Version(numberedKey(1500), 7))
		if !errors.Is(failed, syscall.ENOMEM) || err != nil || outer != "()" || inner != "()" {
			t.Errorf("errors %v and %v, outer view %q, inner view %q", failed, err, outer, inner)
		}
	})
}
