package importer

import (
	"bufio"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"os"
)

// spool holds messages of JSON or CSV in a temporary file. Their text must not remain on a disk, so each is encrypted with a key
// that exists only in memory. The zero value is an empty spool.
type spool struct {
	file  *os.File
	out   *bufio.Writer
	bytes int64
	aead  cipher.AEAD
}

func (s *spool) open() error {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // it does not fail
	block, err := aes.NewCipher(key)
	if err == nil {
		s.aead, err = cipher.NewGCM(block)
	}
	if err == nil {
		s.file, err = temporaryFile(0)
	}
	s.out = bufio.NewWriterSize(s.file, bufferBytes)
	return err
}

func spoolNonce(offset int64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 4, 12), uint64(offset))
}

// write adds a message, and returns its offset.
func (s *spool) write(m message) (offset int64, err error) {
	if s.file == nil {
		if err := s.open(); err != nil {
			return 0, err
		}
	}
	be, b := binary.BigEndian, m.pack()
	offset = s.bytes
	n, err := s.out.Write(s.aead.Seal(be.AppendUint32(nil, uint32(len(b)+s.aead.Overhead())), spoolNonce(offset), b, nil))
	s.bytes += int64(n)
	return offset, err
}

// read returns the message at an offset.
func (s *spool) read(offset int64) (m message, err error) {
	be, b := binary.BigEndian, make([]byte, 4)
	if err = s.out.Flush(); err == nil {
		_, err = s.file.ReadAt(b, offset)
	}
	if err == nil {
		b = make([]byte, be.Uint32(b))
		_, err = s.file.ReadAt(b, offset+4)
	}
	if err == nil {
		b, err = s.aead.Open(b[:0], spoolNonce(offset), b, nil)
	}
	if err != nil {
		return m, err
	}
	return unpack(b), nil
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // its content is not needed
	}
}
