package engine

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// rereadPause is the time between a failed read and its second try.
const rereadPause = 50 * time.Millisecond

// UnreadableError means that the disk has failed twice to read a file. It matches ErrCorrupt (I12).
type UnreadableError struct {
	Path   string
	Offset int64 // of the failed read; 0 if the file could not be opened
	Length int
	Err    error // from the operating system
}

func (e *UnreadableError) Error() string {
	return fmt.Sprintf("%v: the disk cannot read %s: %v", ErrCorrupt, e.Path, e.Err)
}

// Unwrap returns ErrCorrupt and the error of the operating system.
func (e *UnreadableError) Unwrap() []error { return []error{ErrCorrupt, e.Err} }

// Lasts reports whether the error is damage of one file in the store dir: the failed read still fails, while the disk
// reads other files. Otherwise the disk as a whole was away, or still is, and the store may be intact.
func (e *UnreadableError) Lasts(fs FS, dir string) bool {
	if readFromDevice(fs, e.Path, e.Offset, e.Length) == nil {
		return false
	}
	names, _ := fs.List(dir) // a disk that lists nothing has no readable file
	// Only these files are always synced. The page cache could answer for the others.
	return slices.ContainsFunc(names, func(name string) bool {
		return (name == Marker || optionsKind().number(name) != 0) && readFromDevice(fs, fs.PathJoin(dir, name), 0, 1) == nil
	})
}

// readFromDevice returns an error if the disk fails to read a part of a file.
func readFromDevice(fs FS, path string, offset int64, length int) error {
	f, err := openOnDevice(fs, path)
	if err == nil {
		defer f.Close()
		_, err = f.ReadAt(make([]byte, max(length, 1)), offset)
	}
	if isMediumError(err) {
		return err
	}
	return nil
}

// isMediumError reports whether the disk or the file system has failed to deliver stored bytes. A lack of resources or
// permissions, such as too many open files, is not such an error.
func isMediumError(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && (errno == syscall.EIO || errno == syscall.EBADMSG || errno == errStructure)
}

// rereadFS repeats each read that fails with a medium error. If it fails again, the read returns an *UnreadableError.
type rereadFS struct {
	FS
	onUnreadable func(*UnreadableError)       // may be nil; called before the read returns
	onFailedRead func(path string, err error) // may be nil; called before a ReadAt returns any error
}

// reread runs a read of a file, at most twice.
func reread[T any](fs rereadFS, path string, offset int64, length int, read func() (T, error)) (T, error) {
	result, err := read()
	if !isMediumError(err) {
		return result, err
	}
	sleepUnlessClosing(rereadPause, nil)
	if result, err = read(); !isMediumError(err) {
		return result, err
	}
	errno, _ := errors.AsType[syscall.Errno](err)
	unreadable := &UnreadableError{Path: path, Offset: offset, Length: length, Err: errno}
	if fs.onUnreadable != nil {
		fs.onUnreadable(unreadable)
	}
	return result, unreadable
}

func (fs rereadFS) Unwrap() vfs.FS { return fs.FS }

func (fs rereadFS) Open(name string, opts ...vfs.OpenOption) (File, error) {
	f, err := reread(fs, name, 0, 0, func() (File, error) { return fs.FS.Open(name, opts...) })
	if err != nil {
		return nil, err
	}
	return &rereadFile{File: f, fs: fs, path: name}, nil
}

func (fs rereadFS) List(dir string) ([]string, error) {
	return reread(fs, dir, 0, 0, func() ([]string, error) { return fs.FS.List(dir) })
}

func (fs rereadFS) Stat(name string) (vfs.FileInfo, error) {
	return reread(fs, name, 0, 0, func() (vfs.FileInfo, error) { return fs.FS.Stat(name) })
}

// rereadFile is a file of a rereadFS that is open for reading.
type rereadFile struct {
	File
	fs       rereadFS
	path     string
	position int64 // of the next Read
}

func (f *rereadFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := reread(f.fs, f.path, off, len(p), func() (int, error) { return f.File.ReadAt(p, off) })
	if err != nil && f.fs.onFailedRead != nil {
		f.fs.onFailedRead(f.path, err)
	}
	return n, err
}

// Read uses ReadAt, because the position of a file is not defined after a failed read.
func (f *rereadFile) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.position)
	if f.position += int64(n); n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// failingFS makes an unreadable file fail the engine, whoever reads it. Pebble itself would return the error to one
// caller, and keep serving. It also sets e.failedRead, and reports waits to e.watches.
func (e *pebbleEngine) failingFS() FS {
	fs := e.opts.FS.(rereadFS)
	fs.FS = pausingFS{fs.FS, &e.watches}
	fs.onUnreadable = func(err *UnreadableError) { e.fail.set(err) }
	fs.onFailedRead = func(path string, err error) {
		if strings.HasSuffix(path, tableKind().suffix) {
			e.failedRead.Store(&err)
		}
	}
	return fs
}
