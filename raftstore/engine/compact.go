package engine

import (
	"context"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// Paced compactions work for paceWork, and then pause for pacePause. So a call that has to wait for a processor
	// loses about as much time as a sync takes.
	paceWork  = 500 * time.Microsecond
	pacePause = 15 * time.Millisecond
	// Pacing ends pacedTime after the latest call of Compact has begun. So it also covers the compactions that Pebble
	// starts by itself once Compact has flushed the deletions.
	pacedTime = time.Minute
	// Pacing ends earlier after pacedFlushes flushes. The first is usually caused by Compact. The others show that new
	// data arrives fast, and its compactions must not be delayed.
	pacedFlushes = 3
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
	}
	before := e.pacer.totalPause()
	err = e.db.Compact(ctx, s.Start, s.End, false)
	return e.pacer.totalPause() - before, e.result(err)
}

// pacer slows compactions down by pausing their reads. Pacing their writes would not be enough, because a compaction of
// deleted data writes almost nothing. All compactions pause at the same time, so that a processor becomes idle.
type pacer struct {
	mu          sync.Mutex
	until       time.Time     // the end of the pacing
	flushesLeft int           // the pacing ends when this is 0
	resumeAt    time.Time     // the planned end of the latest pause
	workBegun   time.Time     // the first read after that pause, which may have ended late
	paused      time.Duration // the sum of all pauses
}

func (p *pacer) start(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.until, p.flushesLeft = now.Add(pacedTime), pacedFlushes
}

func (p *pacer) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushesLeft = 0
}

// flushed counts a flush of memtables.
func (p *pacer) flushed(pebble.FlushInfo) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushesLeft = max(0, p.flushesLeft-1)
}

func (p *pacer) totalPause() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.paused
}

// pause returns how long a compaction must pause before its next read.
func (p *pacer) pause(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.flushesLeft == 0 || now.After(p.until):
	case now.Before(p.resumeAt):
		return p.resumeAt.Sub(now)
	case !p.workBegun.After(p.resumeAt):
		p.workBegun = now
	case now.Sub(p.workBegun) >= paceWork:
		p.resumeAt, p.paused = now.Add(pacePause), p.paused+pacePause
		return pacePause
	}
	return 0
}

// pacedReadahead returns the settings that pacedFS needs. By default, Pebble would also open a table for sequential
// reads when an iterator has read much of it. With these settings, such an iterator asks for each readahead itself.
func pacedReadahead() *pebble.ReadaheadConfig {
	c := objstorageprovider.NewReadaheadConfig()
	c.Set(objstorageprovider.FadviseSequential, objstorageprovider.SysReadahead)
	return c
}

// pacedFS wraps a file system, and paces the reads of compactions. It recognises their inputs by the option
// vfs.SequentialReadsOption (see pacedReadahead).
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
	if pause := f.fs.pacer.pause(time.Now()); pause > 0 {
		sleepUnlessClosing(pause, f.fs.closing) // Close waits for compactions
	}
	return f.File.ReadAt(p, off)
}
