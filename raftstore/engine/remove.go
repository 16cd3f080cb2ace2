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
	// compactions are paced, the factor is removePauseFactorPaced, so the removal uses the disk 5% of the time.
	removePauseFactor      = 4
	removePauseFactorPaced = 19
	removePauseMax         = 100 * time.Millisecond
	// Removals form a series if each begins within removeGap of the end of the one before. After removeSeriesMax, the
	// rest of a series runs at full speed, so that obsolete tables cannot pile up. While compactions are paced, the
	// series begins anew with each step: they make many tables obsolete at once, and the store is not busy.
	removeGap       = 100 * time.Millisecond
	removeSeriesMax = 20 * time.Second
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
	lastEnded   time.Time // the end of the latest removal
}

func (f *gradualFS) Unwrap() vfs.FS { return f.FS }

// Remove removes a file. It keeps a table open while it removes the name, and then shrinks the nameless file. While
// disk space is scarce, it frees the space at once.
func (f *gradualFS) Remove(name string) error {
	f.beginRemoval() // for any file, because all wait in one queue
	defer f.endRemoval()
	if !f.isTableOnDisk(name) || f.ballast.lowOnSpace() {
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
	if time.Since(f.lastEnded) > removeGap {
		f.seriesBegun = time.Now()
	}
}

func (f *gradualFS) endRemoval() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastEnded = time.Now()
}

// pauseFactor returns the factor for the pause after the next step, or 0 if the series must run at full speed.
func (f *gradualFS) pauseFactor(now time.Time) time.Duration {
	paced := f.pacer.active(now)
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case paced:
		f.seriesBegun = now
		return removePauseFactorPaced
	case now.Sub(f.seriesBegun) < removeSeriesMax:
		return removePauseFactor
	}
	return 0
}

// shrink truncates a file step by step. It leaves the file unchanged if it still has a name, such as a hard link in a
// backup. It stops when the series must run at full speed, at an error, or when the engine closes.
func (f *gradualFS) shrink(file *os.File) {
	info, err := file.Stat()
	if err != nil {
		return
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); !ok || stat.Nlink != 0 {
		return
	}
	for size := info.Size(); size > 0; {
		select {
		case <-f.closing:
			return
		default:
		}
		size = max(0, size-removeStepBytes)
		begun := time.Now()
		factor := f.pauseFactor(begun)
		if factor == 0 || file.Truncate(size) != nil {
			return
		}
		sleepUnlessClosing(min(factor*time.Since(begun), removePauseMax), f.closing)
	}
}
