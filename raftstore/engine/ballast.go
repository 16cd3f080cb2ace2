package engine

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Ballast is the name of the file that keeps disk space in reserve (see ballast).
const Ballast = "BALLAST"

// noSpacePause is the delay before a compaction fails for lack of space. Without it Pebble would spin, because it
// restarts a failed compaction at once.
const noSpacePause = time.Second

// ballast is a file that holds space in reserve for the time when the disk is full. The engine deletes the file when it
// opens, so that recovery has room, and when a write finds no space. It creates the file again when the free space is
// at least four times the file's size.
type ballast struct {
	fs        FS
	dir       string
	diskBytes uint64 // size of the file system; 0: not reported
	size      uint64 // 0: there is no ballast
	log       *slog.Logger

	releases atomic.Uint64 // the number of times that the file was deleted to free its space
	loopDone chan struct{} // closed when spaceLoop returns

	mu     sync.Mutex  // held while the file is created or removed
	exists atomic.Bool // the file exists and has its full size; changed under mu
}

// newBallast returns the ballast for dir. It deletes any ballast file that an earlier process has left.
func newBallast(fs FS, dir string, log *slog.Logger) (*ballast, error) {
	b := &ballast{fs: fs, dir: dir, log: log, loopDone: make(chan struct{})}
	u, err := fs.GetDiskUsage(dir)
	if err != nil { // not reported by in-memory file systems
		return b, nil
	}
	// Pebble may have to flush all memtables during recovery, also those of a process that had more memory.
	largest := memTableBytesFor(largeMemTableBytes, roomyMemoryBytes, u.TotalBytes)
	b.diskBytes, b.size = u.TotalBytes, min(memTablesMax*largest, u.TotalBytes/8)
	if err := fs.Remove(b.path()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("remove the ballast: %w", err)
	}
	return b, nil
}

func (b *ballast) path() string { return b.fs.PathJoin(b.dir, Ballast) }

// freeBytes returns the free space of the disk. ok is false if the file system does not report it.
func (b *ballast) freeBytes() (bytes uint64, ok bool) {
	if b.size == 0 {
		return 0, false
	}
	u, err := b.fs.GetDiskUsage(b.dir)
	return u.AvailBytes, err == nil
}

// restore creates the ballast, unless it exists or there is too little room for it.
func (b *ballast) restore() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if free, ok := b.freeBytes(); b.exists.Load() || !ok || free < 4*b.size {
		return nil
	}
	f, err := CreateFile(b.fs, b.path())
	if err != nil {
		return fmt.Errorf("make the ballast: %w", err)
	}
	if err := errors.Join(b.fill(f), f.Close()); err != nil {
		// The incomplete file may have taken the last space and made a concurrent write fail. Count its removal as a
		// release, so that ballast.retry repeats that write.
		b.releases.Add(1)
		return fmt.Errorf("make the ballast: %w", errors.Join(err, b.fs.Remove(b.path())))
	}
	b.exists.Store(true)
	return nil
}

// fill reserves the space of the file. ZFS lets a preallocation succeed without reserving anything, and compresses zeros away.
// So unless the file then has its blocks, fill writes random bytes.
func (b *ballast) fill(f File) error {
	if runtime.GOOS == "linux" && f.Preallocate(0, int64(b.size)) == nil && !lacksBlocks(f, b.size) {
		return nil
	}
	f = SyncGradually(f)
	chunk := make([]byte, 1<<20)
	for left := b.size; left > 0; left -= min(left, uint64(len(chunk))) {
		_, _ = rand.Read(chunk) // never fails
		if _, err := f.Write(chunk[:min(left, uint64(len(chunk)))]); err != nil {
			return err
		}
	}
	return f.Sync()
}

// lacksBlocks reports whether a file may take less than size on its disk. A file in memory has no blocks to check.
func lacksBlocks(f File, size uint64) bool {
	const blockBytes = 512 // the unit of stat, on all file systems
	info, err := f.Stat()
	if err != nil {
		return true
	}
	stat, onDisk := info.Sys().(*syscall.Stat_t)
	return onDisk && uint64(stat.Blocks)*blockBytes < size
}

// compactionReserve returns the free space that compactions must leave: a quarter of the ballast's size while the
// ballast exists, and its full size otherwise.
//
// A store refuses new data when its free space falls below a threshold. Compactions must continue on such a store,
// because only they free the space of deleted data. So the reserve must be far below that threshold.
func (b *ballast) compactionReserve() uint64 {
	if b.exists.Load() { // without mu, or compactions would wait while the file is written
		return b.size / 4
	}
	return b.size
}

// lowOnSpace reports whether less than a tenth of the disk is free, or less than restore needs to create the ballast.
func (b *ballast) lowOnSpace() bool {
	free, ok := b.freeBytes()
	return ok && free < max(b.diskBytes/10, 4*b.size)
}

// spaceLoop maintains the disk space until the engine closes or fails. It creates the ballast when there is room.
// While space is scarce, it also flushes the memtable. A deletion can free space only after it has been flushed to a
// table, and a store that refuses new data might take hours to fill its memtable.
func (e *pebbleEngine) spaceLoop() {
	b := e.ballast
	defer close(b.loopDone)
	if b.size == 0 {
		return
	}
	t := time.NewTicker(e.opts.SpaceInterval)
	defer t.Stop()
	for writtenAtFlush := int64(0); ; {
		if err := b.restore(); err != nil {
			b.log.Warn("cannot reserve disk space", "error", err)
		}
		select {
		case <-e.closing:
			return
		case <-e.fail.failed:
			return
		case <-t.C:
		}
		e.checkFiltersFit()
		if written := e.walBytesWritten(); b.lowOnSpace() && written != writtenAtFlush {
			writtenAtFlush = written
			if err := e.flush(); err != nil {
				b.log.Warn("cannot flush the memtable while disk space is scarce", "error", err)
			}
		}
	}
}

// walBytesWritten returns the number of bytes written to the write-ahead log.
func (e *pebbleEngine) walBytesWritten() int64 { return int64(e.db.Metrics().WAL.BytesWritten) }

// flush starts a flush of the memtable and does not wait for its end.
func (e *pebbleEngine) flush() error {
	return e.runDetached(func() error {
		_, err := e.db.AsyncFlush()
		return err
	})
}

// retry runs op. If op fails for lack of space, retry deletes the ballast and runs op once more. op must not be a sync:
// a failed sync may have lost data, and a second sync would report success although that data is not on the disk.
func (b *ballast) retry(op func() error) error {
	seenReleases := b.releases.Load()
	err := op()
	if vfs.IsNoSpaceError(err) && b.release(seenReleases) {
		err = op()
	}
	return err
}

// release deletes the ballast. seenReleases is the value of b.releases before the caller's failed operation. release
// reports whether space has been freed since then, by this call or by a concurrent one.
func (b *ballast) release(seenReleases uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.exists.Load() {
		return b.releases.Load() > seenReleases
	}
	if err := b.fs.Remove(b.path()); err != nil {
		b.log.Error("the disk is full, and the ballast cannot be removed", "error", err)
		return false
	}
	b.exists.Store(false)
	b.releases.Add(1)
	b.log.Warn("the disk is full: the store uses its reserved space", "bytes", b.size)
	return true
}

// spaceCheckBytes is the number of bytes that a compaction writes between two checks of the free space.
const spaceCheckBytes = 1 << 20

// compactionFile is the output of a compaction. Its writes fail before the disk is full, which leaves the last space to
// the write-ahead log and to flushes. A failed compaction can be repeated later, whereas a failed flush or log write
// fails the engine.
type compactionFile struct {
	vfs.File
	fence          *fence
	uncheckedBytes int // bytes written since the last check of the free space
}

// Write implements vfs.File.
func (f *compactionFile) Write(p []byte) (int, error) {
	if f.uncheckedBytes += len(p); f.uncheckedBytes >= spaceCheckBytes {
		f.uncheckedBytes = 0
		if err := f.fence.checkSpace(); err != nil {
			return 0, err
		}
	}
	return f.File.Write(p)
}

// checkSpace returns ENOSPC, after a pause, if the free space is below compactionReserve.
func (f *fence) checkSpace() error {
	if free, ok := f.ballast.freeBytes(); !ok || free >= f.ballast.compactionReserve() {
		return nil
	}
	t := time.NewTimer(noSpacePause)
	defer t.Stop()
	select {
	case <-f.closing:
	case <-f.fail.failed:
	case <-t.C:
	}
	return syscall.ENOSPC
}
