package engine_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func TestScrubFindsDamageThatNobodyReads(t *testing.T) {
	fs := engine.MemFS()
	e, err := engine.OpenPebble(storeDir, smallStore(fs))
	must(t, err)
	var b storage.Batch
	b.Set(keys.Data([]byte("k")), []byte("value"))
	must(t, errors.Join(e.Commit(&b, true), engine.FlushOrCompact(e, false), e.Close()))
	files := imageOf(t, fs)
	name := files.newest(".sst")
	fatal := make(chan error, 1)
	o := smallStore(files.with(name, flip(files[name], 10, 0)).disk(t))
	o.ScrubDelay, o.OnFatal = time.Nanosecond, func(err error) { fatal <- err }
	e, err = engine.OpenPebble(storeDir, o)
	must(t, err)
	defer e.Close()
	select {
	case err := <-fatal:
		if !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), name) {
			t.Errorf("the engine failed with: %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("the damage was not found")
	}
}

// A large store is scrubbed for days, and each collection of its garbage would delay calls.
func TestScrubAllocatesLessThanItReads(t *testing.T) {
	e, err := engine.OpenPebble(storeDir, smallStore(engine.MemFS()))
	must(t, err)
	defer e.Close()
	var b storage.Batch
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 1000)
	for i := range 3000 {
		_, _ = random.Read(value[:500]) // cannot fail; the zeros that follow make Pebble compress the block
		b.Set(keys.Data(fmt.Appendf(nil, "%08d", i)), value)
	}
	must(t, errors.Join(e.Commit(&b, true), engine.FlushOrCompact(e, true)))
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 1
	before := allocatedByScrubs()
	engine.Scrub(e)
	if allocated := allocatedByScrubs() - before; allocated == 0 || allocated > b.SizeBytes()/2 {
		t.Errorf("a scrub of %d bytes has allocated %d", b.SizeBytes(), allocated)
	}
}

// allocatedByScrubs returns the bytes that the memory profile attributes to engine.Scrub. The total of the process would include
// compactions, and the failed engines of other tests, which keep retrying their flushes.
func allocatedByScrubs() (bytes int) {
	runtime.GC() // brings the profile up to date
	var records []runtime.MemProfileRecord
	n, complete := runtime.MemProfile(nil, true)
	for !complete {
		records = make([]runtime.MemProfileRecord, 2*n)
		n, complete = runtime.MemProfile(records, true)
	}
	for _, r := range records[:n] {
		for frames, more := runtime.CallersFrames(r.Stack()), true; more; {
			var frame runtime.Frame
			if frame, more = frames.Next(); strings.HasSuffix(frame.Function, "/engine.Scrub") {
				bytes += int(r.AllocBytes)
			}
		}
	}
	return bytes
}

// busyForeground delays each step of background work for as long as a scheduler may.
type busyForeground struct{ engine.Foreground }

func (busyForeground) Busy() bool     { return false }
func (busyForeground) Guarding() bool { return false }

func (busyForeground) Yield(context.Context) error {
	time.Sleep(100 * time.Millisecond)
	return nil
}

func TestScrubGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := storeOfKiBs(t, 2048)
		beside := func(f engine.Foreground) time.Duration {
			e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs, ScrubDelay: time.Hour, Foreground: func() engine.Foreground { return f }})
			must(t, err)
			defer e.Close()
			began := time.Now()
			engine.Scrub(e)
			return time.Since(began)
		}
		if idle, busy := beside(nil), beside(busyForeground{}); busy <= 3*idle || busy > 6*idle {
			t.Errorf("a scrub takes %v on an idle store, and %v on a busy one", idle, busy)
		}
	})
}

// Tables of flushes, compactions and range snapshots pass, also if they are excised or removed during the scrub.
func TestScrubRaisesNoFalseAlarm(t *testing.T) {
	disk := engine.NewCrashableMemFS()
	e, err := engine.OpenPebble(storeDir, smallStore(disk))
	must(t, err)
	var scrubs sync.WaitGroup
	r := rand.New(rand.NewPCG(1, 1))
	for step := range storySteps {
		_, _, err := story(disk, e, step)
		must(t, errors.Join(err, engine.FlushOrCompact(e, false)))
		scrubs.Go(func() { engine.Scrub(e) })
		must(t, engine.FlushOrCompact(e, r.IntN(3) == 0))
	}
	scrubs.Wait()
	must(t, e.Close())
}
