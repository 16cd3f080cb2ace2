package engine

import (
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// fence wraps the file system that Pebble uses. When a write, sync or create fails, the fence records the error as the
// engine's failure and freezes the disk (I5). It reports success to Pebble for the failed operation. It also reports
// success for all later changes, but discards them.
//
// So the disk stays as if the process had died at that moment, and recovery can handle that. Pebble itself cannot
// handle the error: when a write of its log or manifest fails, it exits or panics while it holds locks. With the fence,
// Pebble sees no error and keeps running, without effect, until it is closed. The engine acknowledges none of these
// discarded writes: the fence records the failure before the operation returns, and the engine checks for a failure
// before it acknowledges a write.
//
// If an operation fails for lack of space, the fence deletes the ballast and tries once more, unless the operation is a
// sync. If checkSpace stops a compaction, the engine does not fail: the compaction has changed nothing, and Pebble
// tries it again.
type fence struct {
	vfs.FS
	fail    *failure
	ballast *ballast
	closing <-chan struct{} // pebbleEngine.closing
}

// compactionCategory is the category that Pebble passes to Create for the output of a compaction. On a frozen disk,
// Create fails for this category, which stops useless compactions. For any other category it returns a voidFile. In
// particular a flush must not fail, because writers may be waiting for it.
const compactionCategory = "pebble-compaction"

func (f *fence) Unwrap() vfs.FS { return f.FS }

func (f *fence) frozen() bool { return f.fail.get() != nil }

// change runs an operation that changes the disk, unless the disk is frozen, and records an error as the engine's
// failure. change always returns nil, which hides the error from Pebble.
func (f *fence) change(op func() error) error {
	if f.fail.get() == nil {
		if err := op(); err != nil {
			f.fail.set(err)
		}
	}
	return nil
}

// newVoidFile returns a file that discards all writes.
func (f *fence) newVoidFile() (vfs.File, error) {
	m, err := vfs.NewMem().Create("void", vfs.WriteCategoryUnspecified)
	return &voidFile{m}, err
}

// openFile opens a file for writing by calling create. If that fails, it freezes the disk and returns a file that
// discards all writes.
func (f *fence) openFile(create func() (vfs.File, error)) (file vfs.File, err error) {
	if err := f.ballast.retry(func() (err error) { file, err = create(); return err }); err != nil {
		f.fail.set(err)
		return f.newVoidFile()
	}
	return &fencedFile{File: file, fence: f}, nil
}

func (f *fence) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.fail.get(); err != nil {
		if c == compactionCategory {
			return nil, err
		}
		return f.newVoidFile()
	}
	if c != compactionCategory {
		return f.openFile(func() (vfs.File, error) { return f.FS.Create(name, c) })
	}
	if err := f.checkSpace(); err != nil {
		return nil, err
	}
	file, err := f.openFile(func() (vfs.File, error) { return f.FS.Create(name, c) })
	return &compactionFile{File: file, fence: f}, err
}

func (f *fence) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if f.frozen() {
		return f.newVoidFile()
	}
	return f.openFile(func() (vfs.File, error) { return f.FS.ReuseForWrite(oldname, newname, c) })
}

func (f *fence) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	if f.frozen() {
		return f.newVoidFile()
	}
	return f.openFile(func() (vfs.File, error) { return f.FS.OpenReadWrite(name, c, o...) })
}

func (f *fence) OpenDir(name string) (vfs.File, error) {
	d, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &fencedFile{File: d, fence: f}, nil
}

// Link returns its error to Pebble and does not freeze the disk. A link fails between two file systems, and Pebble then
// copies the file instead.
func (f *fence) Link(oldname, newname string) error {
	if f.frozen() {
		return nil
	}
	return f.FS.Link(oldname, newname)
}

func (f *fence) Rename(oldname, newname string) error {
	return f.change(func() error {
		return f.ballast.retry(func() error { return f.FS.Rename(oldname, newname) })
	})
}

// Remove returns its error to Pebble and does not freeze the disk, because a leftover file does no harm.
func (f *fence) Remove(name string) error {
	if f.frozen() {
		return nil
	}
	return f.FS.Remove(name)
}

func (f *fence) RemoveAll(name string) error {
	if f.frozen() {
		return nil
	}
	return f.FS.RemoveAll(name)
}

func (f *fence) MkdirAll(dir string, perm os.FileMode) error {
	return f.change(func() error {
		return f.ballast.retry(func() error { return f.FS.MkdirAll(dir, perm) })
	})
}

// fencedFile is a file or directory on the real disk. Its writes and syncs go through the fence.
type fencedFile struct {
	vfs.File
	fence *fence
}

func (f *fencedFile) Write(p []byte) (int, error) {
	rest := p
	write := func() error {
		n, err := f.File.Write(rest)
		rest = rest[n:]
		return err
	}
	return len(p), f.fence.change(func() error { return f.fence.ballast.retry(write) })
}

func (f *fencedFile) WriteAt(p []byte, off int64) (int, error) {
	write := func() error {
		_, err := f.File.WriteAt(p, off)
		return err
	}
	return len(p), f.fence.change(func() error { return f.fence.ballast.retry(write) })
}

// Preallocate returns its error to Pebble and does not freeze the disk, because preallocation is only a hint.
func (f *fencedFile) Preallocate(off, length int64) error {
	if f.fence.frozen() {
		return nil
	}
	return f.File.Preallocate(off, length)
}

func (f *fencedFile) Sync() error { return f.fence.change(f.File.Sync) }

func (f *fencedFile) SyncData() error { return f.fence.change(f.File.SyncData) }

func (f *fencedFile) SyncTo(length int64) (bool, error) {
	if f.fence.frozen() {
		return true, nil
	}
	full, err := f.File.SyncTo(length)
	if err != nil {
		f.fence.fail.set(err)
	}
	return full || err != nil, nil
}

// Close closes the underlying file even if the disk is frozen.
func (f *fencedFile) Close() error {
	err := f.File.Close()
	return f.fence.change(func() error { return err })
}

// voidFile discards all writes. The fence returns one when a file is created on a frozen disk.
type voidFile struct{ vfs.File }

func (f *voidFile) Write(p []byte) (int, error)            { return len(p), nil }
func (f *voidFile) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }
func (f *voidFile) Preallocate(int64, int64) error         { return nil }
func (f *voidFile) Sync() error                            { return nil }
func (f *voidFile) SyncData() error                        { return nil }
func (f *voidFile) SyncTo(int64) (bool, error)             { return true, nil }
func (f *voidFile) Read([]byte) (int, error)               { return 0, io.EOF }
func (f *voidFile) ReadAt([]byte, int64) (int, error)      { return 0, io.EOF }
