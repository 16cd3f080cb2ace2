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
	// After a step that took time t, the removal pauses for removePauseFactor * t, but at most removePauseMax.
	removePauseFactor = 4
	removePauseMax    = 100 * time.Millisecond
	// Removals form a series if each begins within removeGap of the end of the one before. After removeSeriesMax, the
	// rest of a series runs at full speed, so that obsolete tables cannot pile up.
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
	closing <-chan struct{} // pebbleEngine.closing

	mu          sync.Mutex
	seriesBegun time.Time // the start of the latest series of removals
	lastEnded   time.Time // the end of the latest removal
}

func (f *gradualFS) Unwrap() vfs.FS { return f.FS }

// Remove removes a file. It keeps a table open while it removes the name, and then shrinks the nameless file. While
// disk space is scarce, it frees the space at once.
func (f *gradualFS) Remove(name string) error {
	deadline := f.beginRemoval() // for any file, because all wait in one queue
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
	f.shrink(file, deadline)
	return nil
}

// isTableOnDisk reports whether name is a table of the store, on the operating system's file system. The inputs of an
// ingest have other names. They must be removed at once, because reads wait meanwhile.
func (f *gradualFS) isTableOnDisk(name string) bool {
	base := f.PathBase(name)
	return vfs.Root(f.FS) == vfs.Default && tableName.MatchString(base) &&
		name == f.PathJoin(f.dir, base)
}

// beginRemoval returns the time from which the current series of removals runs at full speed.
func (f *gradualFS) beginRemoval() (deadline time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.lastEnded) > removeGap {
		f.seriesBegun = time.Now()
	}
	return f.seriesBegun.Add(removeSeriesMax)
}

func (f *gradualFS) endRemoval() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastEnded = time.Now()
}

// shrink truncates a file step by step. It leaves the file unchanged if it still has a name, such as a hard link in a
// backup. It stops at the deadline, at an error, or when the engine closes.
func (f *gradualFS) shrink(file *os.File, deadline time.Time) {
	info, err := file.Stat()
	if err != nil {
		return
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); !ok || stat.Nlink != 0 {
		return
	}
	for size := info.Size(); size > 0 && time.Now().Before(deadline); {
		select {
		case <-f.closing:
			return
		default:
		}
		size = max(0, size-removeStepBytes)
		begun := time.Now()
		if file.Truncate(size) != nil {
			return
		}
		sleepUnlessClosing(min(removePauseFactor*time.Since(begun), removePauseMax), f.closing)
	}
}
