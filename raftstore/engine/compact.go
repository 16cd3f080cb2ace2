package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// Paced compactions work for paceWork, and then pause for pacePause. So a call waits at most about paceWork for a
	// processor that a compaction uses. Waiting for the disk counts as work.
	paceWork  = 500 * time.Microsecond
	pacePause = 15 * time.Millisecond
	// Pacing ends pacingTimeMax after the latest call of Compact has begun. So it also covers the compactions that
	// Pebble starts by itself once Compact has flushed the deletions.
	pacingTimeMax = time.Minute
	// If more than busyMemTables memtables of data are flushed within pacingTimeMax, the store is busy. Its compactions
	// must not fall behind, so they are not paced.
	busyMemTables = 2
)

// Compact implements Engine. It starts or stops the pacing of all compactions (I10).
func (e *pebbleEngine) Compact(
	ctx context.Context, s Span, paced bool,
) (paused time.Duration, err error) {
	if err := e.enter(); err != nil {
		return 0, err
	}
	defer e.leave()
	if paced {
		e.pacer.start(time.Now())
	} else {
		e.pacer.stop()
		e.pacer.hurried.Add(1)
		defer e.pacer.hurried.Add(-1)
	}
	before := e.pacer.totalPause()
	err = e.db.Compact(ctx, s.Start, s.End, false)
	return e.pacer.totalPause() - before, e.result(err)
}

// pacer slows compactions down by pausing their reads. Pacing their writes would not be enough, because a compaction of
// deleted data writes almost nothing. All compactions pause at the same time, so that a processor becomes idle. It does so
// after a paced call of Compact, and while spreadWork asks for it.
type pacer struct {
	busyBytes  uint64               // the size of busyMemTables memtables; immutable after open
	spreadWork func() time.Duration // see tablePace.spreadWork; may be nil
	hurried    atomic.Int32         // the calls of Compact that must not be paced

	mu           sync.Mutex
	until        time.Time     // the end of the pacing
	countBegun   time.Time     // when flushedBytes was last reset
	flushedBytes uint64        // the data that was flushed since countBegun
	resumeAt     time.Time     // the planned end of the latest pause
	workBegun    time.Time     // the first read after that pause, which may have ended late
	paused       time.Duration // the sum of all pauses
}

// start starts or prolongs the pacing. Frequent calls do not hide that the store is busy.
func (p *pacer) start(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.until = now.Add(pacingTimeMax)
	if now.Sub(p.countBegun) >= pacingTimeMax {
		p.countBegun, p.flushedBytes = now, 0
	}
}

func (p *pacer) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.until = time.Time{}
}

// flushed counts the data of a flush.
func (p *pacer) flushed(info pebble.FlushInfo) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushedBytes += info.InputBytes
}

func (p *pacer) totalPause() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.paused
}

// active reports whether compactions are paced.
func (p *pacer) active(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.activeLocked(now)
}

func (p *pacer) activeLocked(now time.Time) bool {
	return p.flushedBytes <= p.busyBytes && !now.After(p.until)
}

// beforeRead records that a compaction is about to read, and returns how long it must pause first.
func (p *pacer) beforeRead(now time.Time) (pause time.Duration) {
	var work time.Duration
	if p.spreadWork != nil && p.hurried.Load() == 0 {
		work = p.spreadWork()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.activeLocked(now) {
		work = paceWork
	}
	switch {
	case work == 0:
	case now.Before(p.resumeAt): // another compaction has begun a pause
		return p.resumeAt.Sub(now)
	case !p.workBegun.After(p.resumeAt): // the first read after a pause
		p.workBegun = now
	case now.Sub(p.workBegun) >= work:
		p.resumeAt, p.paused = now.Add(pacePause), p.paused+pacePause
		return pacePause
	}
	return 0
}

// readaheadConfig makes compactions the only readers that open tables for sequential reading, which pacedFS relies on.
// An iterator that reads far prefetches instead.
func readaheadConfig() *pebble.ReadaheadConfig {
	c := objstorageprovider.NewReadaheadConfig()
	c.Set(objstorageprovider.FadviseSequential, objstorageprovider.SysReadahead)
	return c
}

// pacedFS wraps a file system, and paces the reads of compactions. It recognises their inputs by the option
// vfs.SequentialReadsOption (see readaheadConfig).
type pacedFS struct {
	vfs.FS
	pacer   *pacer
	closing <-chan struct{} // pebbleEngine.closing
}

func (f pacedFS) Unwrap() vfs.FS { return f.FS }

func (f pacedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, opts...)
	if err != nil || len(opts) != 1 || opts[0] != vfs.SequentialReadsOption {
		return file, err
	}
	return pacedFile{File: file, fs: f}, nil
}

// pacedFile is an input of a compaction.
type pacedFile struct {
	vfs.File
	fs pacedFS
}

func (f pacedFile) ReadAt(p []byte, off int64) (int, error) {
	if pause := f.fs.pacer.beforeRead(time.Now()); pause > 0 {
		sleepUnlessClosing(pause, f.fs.closing) // Close waits for compactions
	}
	return f.File.ReadAt(p, off)
}
