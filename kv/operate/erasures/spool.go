package erasures

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/minio/minlz"
)

const (
	spoolBlockBytes = 1 << 20
	// spoolMemoryBytes is enough for a million users with short positions. The garbage collector may double it.
	spoolMemoryBytes = 64 << 20
)

// spool keeps input that cannot be read twice, in compressed blocks. Those that exceed its memory go to a temporary file. The ids
// must not remain on a disk, so the file is encrypted with a key that exists only in memory.
type spool struct {
	memoryLeft int
	blocks     []spoolBlock
	packed     []byte // reused by add

	file      *os.File
	fileBytes int64
	named     bool // Windows cannot remove an open file
	aead      cipher.AEAD
}

// spoolBlock has either its content or its place in the file.
type spoolBlock struct {
	content []byte
	at      int64
	size    int
}

func (b spoolBlock) nonce() []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 4, 12), uint64(b.at))
}

// add stores up to spoolBlockBytes as the next block.
func (s *spool) add(plain []byte) (err error) {
	if s.packed, err = minlz.Encode(s.packed, plain, minlz.LevelFastest); err != nil {
		return err
	}
	if err := s.addPacked(s.packed); err != nil {
		return fmt.Errorf("so long a list needs a temporary file, in the directory that TMPDIR names, unless it is a plain file: %w", err)
	}
	return nil
}

// addPacked may overwrite packed.
func (s *spool) addPacked(packed []byte) error {
	if s.memoryLeft -= len(packed); s.memoryLeft >= 0 {
		s.blocks = append(s.blocks, spoolBlock{content: bytes.Clone(packed)})
		return nil
	}
	if s.file == nil {
		if err := s.createFile(); err != nil {
			return err
		}
	}
	b := spoolBlock{at: s.fileBytes, size: len(packed) + s.aead.Overhead()}
	s.blocks, s.fileBytes = append(s.blocks, b), s.fileBytes+int64(b.size)
	_, err := s.file.Write(s.aead.Seal(packed[:0], b.nonce(), packed, nil))
	return err
}

func (s *spool) createFile() error {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // it does not fail
	block, err := aes.NewCipher(key)
	if err == nil {
		s.aead, err = cipher.NewGCM(block)
	}
	if err == nil {
		s.file, err = os.CreateTemp("", "vipkv-erasures-")
	}
	s.named = err == nil && os.Remove(s.file.Name()) != nil
	return err
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // its content is not needed
	}
	if s.named {
		_ = os.Remove(s.file.Name()) // nobody can read it
	}
}

// open returns the input from its start.
func (s *spool) open() io.Reader { return &spoolReader{s: s} }

// spoolReader also reads the blocks that are added after it has returned io.EOF.
type spoolReader struct {
	s      *spool
	next   int // the block after the current one
	sealed []byte
	plain  []byte
	unread bytes.Reader // of plain
}

func (r *spoolReader) Read(p []byte) (int, error) {
	for ; r.unread.Len() == 0 && r.next < len(r.s.blocks); r.next++ {
		if err := r.load(r.s.blocks[r.next]); err != nil {
			return 0, fmt.Errorf("read the temporary file: %v", err) // its io.EOF must not pass for the list's end
		}
	}
	return r.unread.Read(p)
}

func (r *spoolReader) load(b spoolBlock) (err error) {
	packed := b.content
	if packed == nil {
		r.sealed = slices.Grow(r.sealed[:0], b.size)[:b.size]
		if _, err = r.s.file.ReadAt(r.sealed, b.at); err == nil {
			packed, err = r.s.aead.Open(r.sealed[:0], b.nonce(), r.sealed, nil)
		}
	}
	if err == nil {
		r.plain, err = minlz.Decode(r.plain, packed)
	}
	if err == nil {
		r.unread.Reset(r.plain)
	}
	return err
}
