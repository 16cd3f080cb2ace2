// Package spill keeps what an import cannot hold in memory in temporary files. The text of messages must not remain on a disk, so
// the content is encrypted with a key that exists only in memory. No type is safe for concurrent use.
package spill

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
)

const (
	spoolMemoryBytes = 4 << 20 // a smaller Spool needs no file
	lengthBytes      = 4
)

// ErrFile is part of each error of a temporary file.
var ErrFile = errors.New("a large import needs a temporary file, in the directory that TMPDIR names")

// Wrap adds ErrFile to an error, unless that is nil or has it.
func Wrap(err error) error {
	if err == nil || errors.Is(err, ErrFile) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrFile, err)
}

// NewFile returns a file of zeros that vanishes when it is closed, or when the process dies. It is not encrypted.
func NewFile(bytes int64) (*os.File, error) {
	f, err := os.CreateTemp("", "vipkv-import-")
	if err != nil {
		return nil, Wrap(err)
	}
	if err = os.Remove(f.Name()); err == nil {
		err = f.Truncate(bytes)
	}
	if err != nil {
		_ = f.Close() // err says more
		return nil, Wrap(err)
	}
	return f, nil
}

// Spool is a sequence of entries, which are read by their offsets. The zero value is empty.
type Spool struct {
	aead    cipher.AEAD
	file    *os.File // nil until newest has first outgrown spoolMemoryBytes
	written int64    // the length of the file
	newest  []byte   // what follows the file; an entry is the length of its ciphertext, and that
}

func nonce(offset int64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 4, 12), uint64(offset))
}

// End returns the offset of the next entry.
func (s *Spool) End() int64 { return s.written + int64(len(s.newest)) }

// Write adds an entry, and returns its offset. After an error, the spool can only be closed.
func (s *Spool) Write(entry []byte) (offset int64, err error) {
	if s.aead == nil {
		key := make([]byte, 32)
		_, _ = rand.Read(key) // it does not fail
		block, err := aes.NewCipher(key)
		if err == nil {
			s.aead, err = cipher.NewGCM(block)
		}
		if err != nil {
			return 0, Wrap(err)
		}
	}
	offset = s.End()
	s.newest = binary.BigEndian.AppendUint32(s.newest, uint32(len(entry)+s.aead.Overhead()))
	if s.newest = s.aead.Seal(s.newest, nonce(offset), entry, nil); len(s.newest) < spoolMemoryBytes {
		return offset, nil
	}
	if s.file == nil {
		if s.file, err = NewFile(0); err != nil {
			return 0, err
		}
	}
	_, err = s.file.Write(s.newest)
	s.written, s.newest = s.End(), s.newest[:0]
	return offset, Wrap(err)
}

// Read returns the entry at an offset, and the offset of the next one. The entry uses the memory of buffer, if that is enough.
func (s *Spool) Read(offset int64, buffer []byte) (entry []byte, next int64, err error) {
	b, err := s.readAt(offset, lengthBytes, buffer)
	if err != nil {
		return nil, 0, err
	}
	length := int64(binary.BigEndian.Uint32(b))
	if next = offset + lengthBytes + length; next > s.End() {
		return nil, 0, Wrap(errors.New("it is damaged"))
	}
	if b, err = s.readAt(offset+lengthBytes, length, b); err == nil {
		b, err = s.aead.Open(b[:0], nonce(offset), b, nil)
	}
	return b, next, Wrap(err)
}

// readAt reads a part of one entry.
func (s *Spool) readAt(offset, length int64, buffer []byte) (b []byte, err error) {
	b = append(buffer[:0], make([]byte, length)...)
	if offset >= s.written {
		copy(b, s.newest[offset-s.written:])
	} else {
		_, err = s.file.ReadAt(b, offset)
	}
	return b, Wrap(err)
}

// Close frees the spool, and leaves it empty.
func (s *Spool) Close() {
	if s.file != nil {
		_ = s.file.Close() // its content is not needed
	}
	*s = Spool{}
}
