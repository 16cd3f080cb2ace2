package engine

import (
	"errors"
	"io"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// deviceAlignment is a multiple of the block sizes of disks. Direct reads need it in offsets, lengths and addresses.
	deviceAlignment = 4 << 10
	deviceReadBytes = 256 << 10
)

// deviceFile reads a file from the disk, even if the page cache has it. With direct I/O it leaves the page cache as it
// is, so that other readers stay fast. On a file system without direct I/O, it evicts the pages that it is about to read.
type deviceFile struct {
	File
	size   int64
	direct bool
	// beforeRead, if not nil, is called before each read of the disk. Its error ends the read.
	beforeRead func() error

	buffer   []byte // aligned; its length is that of the newest read
	buffered int64  // the offset of buffer in the file
}

// openOnDevice opens a file for ReadAt.
func openOnDevice(fs FS, path string) (*deviceFile, error) {
	file, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	raw := make([]byte, deviceReadBytes+deviceAlignment)
	start := -uintptr(unsafe.Pointer(&raw[0])) % deviceAlignment
	return &deviceFile{File: file, size: info.Size(), buffer: raw[start:start],
		direct: file.Fd() != vfs.InvalidFd && setDirect(file.Fd(), true) == nil}, nil
}

func (f *deviceFile) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		at := off + int64(n)
		if at < f.buffered || at >= f.buffered+int64(len(f.buffer)) {
			if err := f.fill(at); err != nil {
				return n, err
			}
		}
		n += copy(p[n:], f.buffer[at-f.buffered:])
	}
	return n, nil
}

// fill reads the part of the file that contains the offset at.
func (f *deviceFile) fill(at int64) error {
	if at >= f.size {
		return io.EOF
	}
	if f.beforeRead != nil {
		if err := f.beforeRead(); err != nil {
			return err
		}
	}
	f.buffered, f.buffer = at-at%deviceReadBytes, f.buffer[:0]
	want, whole := int(min(deviceReadBytes, f.size-f.buffered)), f.buffer[:deviceReadBytes]
	if !f.direct && f.Fd() != vfs.InvalidFd {
		evictPages(f.Fd(), f.buffered, deviceReadBytes)
	}
	n, err := f.File.ReadAt(whole, f.buffered)
	switch {
	case n >= want: // at the end of the file, the error is EOF, or a complaint about the alignment of a further read
		f.buffer = whole[:want]
		return nil
	case f.direct && errors.Is(err, syscall.EINVAL) && setDirect(f.Fd(), false) == nil: // it needs another alignment
		f.direct = false
		return f.fill(at)
	}
	return err
}
