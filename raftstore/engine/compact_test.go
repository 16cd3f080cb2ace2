package engine

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

func TestPacerAlternatesWorkAndPauses(t *testing.T) {
	p := pacer{busyBytes: 100}
	now := time.Unix(1000, 0)
	want := func(when string, after, pause time.Duration) {
		t.Helper()
		now = now.Add(after)
		if got := p.beforeRead(now); got != pause {
			t.Errorf("%s: a pause of %v, want %v", when, got, pause)
		}
	}
	want("before the start", 0, 0)
	want("before the start", time.Second, 0)
	p.start(now)
	want("first read", 0, 0)
	want("during the work", paceWork-1, 0)
	want("after the work", 1, pacePause)
	want("another compaction", time.Millisecond, pacePause-time.Millisecond)
	want("woken late", time.Second, 0)
	p.flushed(pebble.FlushInfo{InputBytes: 100})
	want("after a small flush", paceWork, pacePause)
	p.flushed(pebble.FlushInfo{InputBytes: 1})
	want("busy", 0, 0)
	p.start(now)
	want("still busy", 0, 0)
	now = now.Add(pacingTimeMax)
	p.start(now)
	want("first read of the next minute", 0, 0)
	want("in the next minute", paceWork, pacePause)
	p.stop()
	want("stopped", 0, 0)
	p.start(now)
	want("too late", pacingTimeMax+1, 0)
	want("too late", paceWork, 0)
	if got := p.totalPause(); got != 3*pacePause {
		t.Errorf("the pauses add up to %v", got)
	}
}

// flushTable writes a table of 2 MiB with the keys key00 to key63.
func flushTable(e *pebbleEngine) {
	var b storage.Batch
	for i := range 64 {
		value := make([]byte, 32<<10)
		must(rand.Read(value))
		b.Set(keys.Data(fmt.Appendf(nil, "key%02d", i)), value)
	}
	must(0, e.Commit(&b, false))
	must(0, e.db.Flush())
}

// Compact frees the space of a deleted span, however small it is.
func TestCompactFreesSmallSpans(t *testing.T) {
	for _, paced := range []bool{true, false} {
		e := must(OpenPebble("/store", Options{FS: MemFS()})).(*pebbleEngine)
		defer e.Close()
		flushTable(e)
		lower, upper := keys.DataSpan([]byte("key00"), []byte("key04"))
		var b storage.Batch
		b.DeleteRange(lower, upper)
		must(0, e.Commit(&b, false))
		before := must(e.db.EstimateDiskUsage(lower, upper))
		must(e.Compact(t.Context(), Span{Start: lower, End: upper}, paced))
		if after := must(e.db.EstimateDiskUsage(lower, upper)); after >= before {
			t.Errorf("paced %v: the span had %d bytes, and has %d", paced, before, after)
		}
	}
}

// A compaction of a table whose index is damaged fails the engine (I5).
func TestCompactOfUnreadableTable(t *testing.T) {
	dir := t.TempDir()
	e := must(OpenPebble(dir, Options{})).(*pebbleEngine)
	defer e.Close()
	flushTable(e)
	p := must(e.db.SSTables(pebble.WithProperties()))[0][0].Properties
	file := must(os.OpenFile(must(filepath.Glob(filepath.Join(dir, "*.sst")))[0], os.O_WRONLY, 0))
	defer file.Close()
	must(file.WriteAt(make([]byte, p.FilterSize+64), int64(p.DataSize))) // the index follows the filter
	lower, upper := keys.DataSpan([]byte("key01"), []byte("key60"))
	var b storage.Batch
	b.DeleteRange(lower, upper) // so that the table is rewritten, not moved
	must(0, e.Commit(&b, false))
	_, err := e.Compact(t.Context(), Span{Start: lower, End: upper}, true)
	if !errors.Is(err, ErrCorrupt) || !errors.Is(err, ErrFailed) {
		t.Errorf("Compact: %v", err)
	}
}

// slowReads is a file system on which each read of a file takes longer than paceWork.
type slowReads struct{ vfs.FS }

func (s slowReads) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := s.FS.Open(name, opts...)
	return slowFile{file}, err
}

type slowFile struct{ vfs.File }

func (f slowFile) ReadAt(p []byte, off int64) (int, error) {
	sleepUnlessClosing(2*paceWork, nil)
	return f.File.ReadAt(p, off)
}

// Compact makes pauses if it is paced. A scan that reads far ahead makes none, even while compactions
// are paced. The test checks this mechanism, not latencies. It fails if Pebble changes how it opens the inputs of compactions.
func TestCompactionDelaysOtherCalls(t *testing.T) {
	for _, paced := range []bool{true, false} {
		e := must(OpenPebble("/store", Options{FS: slowReads{MemFS()}})).(*pebbleEngine)
		defer e.Close()
		for range 2 { // overlapping tables, which a compaction cannot just move
			flushTable(e)
		}
		lower, upper := keys.DataSpan(nil, nil)
		paused := must(e.Compact(t.Context(), Span{Start: lower, End: upper}, paced))
		if paused > 0 != paced {
			t.Errorf("paced %v: Compact paused for %v", paced, paused)
		}
		it := must(e.NewIter(storage.IterOptions{Lower: lower, Upper: upper}))
		for ok := it.SeekGE(lower); ok; ok = it.Next() {
			it.Item()
		}
		must(0, it.Close())
		if got := e.pacer.totalPause(); got != paused {
			t.Errorf("a scan paused for %v", got-paused)
		}
	}
}
