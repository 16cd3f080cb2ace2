package engine

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/raftstore/engine/directlog"
)

// logDisk is a *directlog.Disk, or its imitation on a file system in memory.
type logDisk interface {
	// Open returns nil if the file must be written in the ordinary way.
	Open(path string) directlog.Device
	Writes() uint64
}

// chooseLogDisk sets e.opts.logDisk if the store is on the operating system's file system. Any other must see all writes.
func (e *pebbleEngine) chooseLogDisk() {
	if e.opts.FS.(rereadFS).FS == vfs.Default {
		e.opts.logDisk = directlog.NewDisk(e.dir, e.opts.Logger)
	}
}

// directFS writes the write-ahead logs through package directlog. It lies below the fence.
type directFS struct {
	FS
	disk    logDisk // may be nil
	ballast *ballast
}

func (fs directFS) Unwrap() vfs.FS { return fs.FS }

func (fs directFS) Create(name string, c vfs.DiskWriteCategory) (File, error) {
	f, err := fs.FS.Create(name, c)
	if err != nil {
		return nil, err
	}
	return fs.wrap(name, f)
}

func (fs directFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (File, error) {
	f, err := fs.FS.ReuseForWrite(oldname, newname, c)
	if err != nil {
		return nil, err
	}
	return fs.wrap(newname, f)
}

// wrap returns f itself, unless it is a log that can be written directly.
func (fs directFS) wrap(path string, f File) (File, error) {
	if fs.disk == nil || logKind().number(fs.PathBase(path)) == 0 {
		return f, nil
	}
	device := fs.disk.Open(path)
	if device == nil {
		return f, nil
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, device.Close(), f.Close())
	}
	// A full disk now shows at the sync, which the fence must not repeat. So the writer uses the ballast itself.
	return &directFile{f, device, directlog.NewWriter(f, info.Size(), device, fs.ballast.retry)}, nil
}

// directFile is a write-ahead log. Pebble syncs it before it closes it. Close writes nothing, because the fence passes that call
// on even when the disk is frozen (I5).
type directFile struct {
	File
	device directlog.Device
	writer *directlog.Writer
}

func (f *directFile) Write(p []byte) (int, error) { return f.writer.Write(p) }
func (f *directFile) SyncData() error             { return f.writer.Sync() }
func (f *directFile) Close() error                { return errors.Join(f.device.Close(), f.File.Close()) }

func (f *directFile) Sync() error {
	if err := f.writer.Sync(); err != nil {
		return err
	}
	return f.File.Sync()
}

// SyncTo never reports a full sync, because the file lacks the writer's buffer.
func (f *directFile) SyncTo(length int64) (bool, error) {
	_, err := f.File.SyncTo(length)
	return false, err
}
