package directlog

import (
	"errors"
	"io"
	"syscall"
	"unsafe"
)

const (
	// blockBytes is a multiple of the block sizes of disks. Direct writes need it in offsets, lengths and addresses.
	blockBytes  = 4 << 10
	bufferBytes = 256 << 10
	// zeroBytes is how far a sync extends the file beyond the log's end. That sync takes longer, so the step is small.
	zeroBytes = 256 << 10
	// zeroingSyncMax is the largest sync that writes zeros. Only a few larger ones would fit into them.
	zeroingSyncMax = zeroBytes / 4
)

// File is a log file that is open for ordinary writes, through the page cache.
type File interface {
	io.WriterAt
	SyncData() error
}

// Device overwrites parts of the same file, past the page cache.
type Device interface {
	// WriteDurably returns nil when p is durable. The offset, length and address of p are multiples of 4 KiB. If the error is
	// errors.ErrUnsupported, the device has written nothing, and never will.
	WriteDurably(p []byte, offset int64) error
	io.Closer
}

// Writer writes a log from the beginning of a file.
type Writer struct {
	file   File
	device Device
	retry  func(write func() error) error

	// buffer has the log's bytes from the offset base on, which is a multiple of blockBytes. It has n of them, and then zeros.
	buffer []byte
	base   int64
	n      int

	size     int64 // of the file, or less after a failed write
	unsynced bool  // Write has taken bytes since the last Sync
	cached   bool  // some of them are in the page cache
}

// NewWriter returns a Writer for a file of the given size. Sync makes its writes through retry, which may repeat one that has
// failed. That is safe, because each of them has all bytes that it must make durable. The caller closes file and device.
func NewWriter(file File, size int64, device Device, retry func(write func() error) error) *Writer {
	raw := make([]byte, bufferBytes+zeroBytes+blockBytes)
	start := -uintptr(unsafe.Pointer(&raw[0])) % blockBytes
	return &Writer{file: file, device: device, retry: retry, size: size, buffer: raw[start:][:bufferBytes+zeroBytes]}
}

// Write appends p to the log. After an error, the caller may continue with the rest of p (I3).
func (w *Writer) Write(p []byte) (taken int, _ error) {
	for taken < len(p) {
		if w.n == bufferBytes {
			if err := w.writeCached(w.blocks()); err != nil {
				return taken, err
			}
			w.dropWholeBlocks()
		}
		n := copy(w.buffer[w.n:bufferBytes], p[taken:])
		w.n, taken, w.unsynced = w.n+n, taken+n, true
	}
	return taken, nil
}

// Sync makes the log durable. After an error, the Writer must not be used: the page cache may have dropped bytes.
func (w *Writer) Sync() error {
	if !w.unsynced {
		return nil
	}
	err := errors.ErrUnsupported
	if !w.cached && !w.extends() {
		err = w.retry(func() error { return w.device.WriteDurably(w.blocks(), w.base) })
	}
	if errors.Is(err, errors.ErrUnsupported) {
		if err = w.retry(w.writeWithZeros); err == nil {
			err = w.file.SyncData()
		}
	}
	if err == nil {
		w.unsynced, w.cached = false, false
		w.dropWholeBlocks()
	}
	return err
}

// blocks returns the blocks of the buffer that have bytes of the log.
func (w *Writer) blocks() []byte { return w.buffer[:(w.n+blockBytes-1)/blockBytes*blockBytes] }

// extends reports whether the blocks end beyond the file. They are then not written directly, because on some releases of Linux,
// ext4 completes a direct write with O_DSYNC before the file's new size is durable.
func (w *Writer) extends() bool { return w.base+int64(len(w.blocks())) > w.size }

// writeWithZeros writes the blocks to the page cache. If that extends the file by little, it adds zeros for the next syncs.
func (w *Writer) writeWithZeros() error {
	p := w.blocks()
	if !w.cached && w.extends() && len(p) <= zeroingSyncMax {
		if err := w.writeCached(w.buffer[:len(p)+zeroBytes]); !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
			return err
		}
	}
	return w.writeCached(p)
}

// writeCached writes p, the beginning of the buffer, to the page cache.
func (w *Writer) writeCached(p []byte) error {
	w.cached = true
	_, err := w.file.WriteAt(p, w.base)
	if err == nil {
		w.size = max(w.size, w.base+int64(len(p)))
	}
	return err
}

// dropWholeBlocks keeps only the last, partial block, which the next write to the file repeats.
func (w *Writer) dropWholeBlocks() {
	if whole := w.n / blockBytes * blockBytes; whole > 0 {
		kept := copy(w.buffer, w.buffer[whole:w.n])
		clear(w.buffer[kept:w.n])
		w.base, w.n = w.base+int64(whole), kept
	}
}
