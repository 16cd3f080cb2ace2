package engine

import (
	"bufio"
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// flushCategory is the category that Pebble passes to Create for the output of a flush.
	flushCategory = "pebble-memtable-flush"
	// tableWriteBytes is the size of the writes to a new table. Pebble's own buffer has 4 KiB, so each block would take two
	// system calls.
	tableWriteBytes = 128 << 10
)

// bufferedFS wraps a file system, and gathers the writes of flushes and compactions. Pebble syncs such a table before it
// reads or records it, so a crash loses no more than it would without the buffer.
type bufferedFS struct {
	vfs.FS
	writers sync.Pool // of *bufio.Writer
	pace    tablePace
}

func (f *bufferedFS) Unwrap() vfs.FS { return f.FS }

func (f *bufferedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, c)
	if err != nil || c != compactionCategory && c != flushCategory {
		return file, err
	}
	w, ok := f.writers.Get().(*bufio.Writer)
	if !ok {
		w = bufio.NewWriterSize(nil, tableWriteBytes)
	}
	w.Reset(file)
	return &bufferedFile{File: file, fs: f, w: w, flush: c == flushCategory}, nil
}

// bufferedFile is a table that is being written.
type bufferedFile struct {
	vfs.File
	fs    *bufferedFS
	w     *bufio.Writer // nil after Close
	flush bool          // otherwise a compaction writes it
}

func (f *bufferedFile) Write(p []byte) (int, error) {
	f.fs.pace.step(f.flush)
	return f.w.Write(p)
}

func (f *bufferedFile) Sync() error {
	if err := f.w.Flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *bufferedFile) SyncData() error {
	if err := f.w.Flush(); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f *bufferedFile) SyncTo(length int64) (bool, error) {
	if err := f.w.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

func (f *bufferedFile) Close() error {
	err := f.w.Flush()
	f.w.Reset(nil)
	f.fs.writers.Put(f.w)
	f.w = nil
	return errors.Join(err, f.File.Close())
}
