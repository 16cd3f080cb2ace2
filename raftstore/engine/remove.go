package engine

import (
	"os"
	"regexp"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// removeStepBytes is how much of a removed table is freed at a time.
	removeStepBytes = 512 << 10
	// After a step that took time t, the removal pauses for removePauseFactor * t, but at most removePauseMax. While
	// compactions are paced, it uses removePauseFactorPaced instead.
	removePauseFactor      = 4
	removePauseFactorPaced = 19
	removePauseMax         = 100 * time.Millisecond
	// Removals form a series if each begins within removeGap of the end of the one before. After removeSeriesMax, the
	// rest of a series runs at full speed, so that obsolete tables cannot pile up. While compactions are paced,
	// this limit does not apply; it counts from the end of the pacing.
	removeGap       = 100 * time.Millisecond
	removeSeriesMax = 20 * time.Second
	// A job is a flush, a compaction or an ingest. A series also changes to full speed once seriesJobsMax jobs have
	// ended during it. A job adds an entry to Pebble's removal queue, and a reader that still used its inputs adds
	// another. That queue holds 1,000 entries, and reads and flushes wait while it is full.
	seriesJobsMax = 200
)

// tableName matches the names that Pebble gives to the tables of a store.
var tableName = regexp.MustCompile(`^[0-9]+\.sst$`)

// gradualFS wraps a file system, and frees the space of an obsolete table in small steps (I9). Some disks complete no
// sync while they discard freed blocks, so freeing a large table at once would delay commits.
type gradualFS struct {
	vfs.FS
	dir     string // the store's directory
	ballast *ballast
	pacer   *pacer
	closing <-chan struct{} // pebbleEngine.closing

	mu          sync.Mutex
	seriesBegun time.Time // the start of the latest series of removals
	seriesJobs  int       // the jobs that have ended during it
	running     int       // removals in progress; an ingest removes its inputs outside the queue
	lastEnded   time.Time // the end of the latest removal
}

func (f *gradualFS) Unwrap() vfs.FS { return f.FS }

// Remove removes a file. It keeps a table open while it removes the name, and then shrinks the nameless file. While
// disk space is scarce, it frees the space at once.
func (f *gradualFS) Remove(name string) error {
	f.beginRemoval() // for any file, because other files wait in the same queue as tables
	defer f.endRemoval()
	if !f.isTableOnDisk(name) {
		return f.FS.Remove(name)
	}
	file, err := os.OpenFile(name, os.O_WRONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return f.FS.Remove(name)
	}
	defer file.Close() // frees the remaining space; an error is harmless for an obsolete table
	if err := f.FS.Remove(name); err != nil {
		return err
	}
	f.shrink(file)
	return nil
}

// isTableOnDisk reports whether name is a table of the store, on the operating system's file system. The inputs of an
// ingest have other names. They must be removed at once, because reads wait meanwhile.
func (f *gradualFS) isTableOnDisk(name string) bool {
	base := f.PathBase(name)
	return vfs.Root(f.FS) == vfs.Default && tableName.MatchString(base) &&
		name == f.PathJoin(f.dir, base)
}

// beginRemoval begins a new series if the previous one has ended.
func (f *gradualFS) beginRemoval() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.running == 0 && time.Since(f.lastEnded) > removeGap {
		f.seriesBegun, f.seriesJobs = time.Now(), 0
	}
	f.running++
}

func (f *gradualFS) endRemoval() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running--
	f.lastEnded = time.Now()
}

// jobEnded counts a flush, a compaction or an ingest.
func (f *gradualFS) jobEnded() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.seriesJobs++
}

// beginStep returns the factor for the pause after a step. gradual is false if the rest of the series must run at full
// speed. While compactions are paced, beginStep restarts the time of the series.
func (f *gradualFS) beginStep(now time.Time) (pauseFactor time.Duration, gradual bool) {
	paced := f.pacer.active(now)
	f.mu.Lock()
	defer f.mu.Unlock()
	pauseFactor = removePauseFactor
	if paced {
		f.seriesBegun, pauseFactor = now, removePauseFactorPaced
	}
	return pauseFactor, now.Sub(f.seriesBegun) < removeSeriesMax && f.seriesJobs < seriesJobsMax
}

// shrink truncates a file step by step. It leaves the file unchanged if it still has a name, such as a hard link in a
// backup. It returns early at removeSeriesMax or seriesJobsMax, at an error, when disk space is scarce, or when the
// engine closes.
func (f *gradualFS) shrink(file *os.File) {
	info, err := file.Stat()
	if err != nil {
		return
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); !ok || stat.Nlink != 0 {
		return
	}
	for size := info.Size(); size > 0 && !f.ballast.lowOnSpace(); {
		select {
		case <-f.closing:
			return
		default:
		}
		size = max(0, size-removeStepBytes)
		begun := time.Now()
		factor, gradual := f.beginStep(begun)
		if !gradual || file.Truncate(size) != nil {
			return
		}
		sleepUnlessClosing(min(factor*time.Since(begun), removePauseMax), f.closing)
	}
}
