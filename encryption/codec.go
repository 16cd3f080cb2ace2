package encryption

import (
	"fmt"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// MaxInflated bounds the decompressed size of an envelope: 1 MiB for the largest value, plus 64 KiB for the fields that
// the store adds to it.
const MaxInflated = 1<<20 + 64<<10

const (
	// Shorter values stay uncompressed. Compressing them would save about 5 % of the space of chat messages, but each
	// read would have to rebuild the value's entropy tables, which takes longer than its decryption.
	compressBytesMin = 512
	aadCapacity      = 64 // bytes first reserved for associated data
)

// Codec holds the resources that the domains of a process share: zstd encoders and decoders, one per CPU, and buffers.
// Each value is compressed on its own, so its compressed size reveals nothing about other values. Safe for concurrent
// use.
type Codec struct {
	encoder *zstd.Encoder
	decoder *zstd.Decoder
	scratch sync.Pool // of *scratch
}

// scratch holds the reusable buffers of one Seal or Open.
type scratch struct {
	aad        []byte // the associated data
	compressed []byte // the value, compressed but not encrypted
}

// NewCodec returns a Codec. Its encoders and decoders allocate their memory at first use.
func NewCodec() (*Codec, error) {
	n := runtime.GOMAXPROCS(0)
	encoder, err := zstd.NewWriter(nil,
		zstd.WithEncoderConcurrency(n), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderCRC(false), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return nil, fmt.Errorf("zstd encoder: %w", err)
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(n), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxMemory(MaxInflated))
	if err != nil {
		return nil, fmt.Errorf("zstd decoder: %w", err)
	}
	c := &Codec{encoder: encoder, decoder: decoder}
	c.scratch.New = func() any { return &scratch{aad: make([]byte, 0, aadCapacity)} }
	return c, nil
}

func (c *Codec) get() *scratch { return c.scratch.Get().(*scratch) }

// put returns s to the pool. It first zeroes the plaintext in s, and drops that buffer if it is large.
func (c *Codec) put(s *scratch) {
	clear(s.compressed)
	if cap(s.compressed) > 128<<10 {
		s.compressed = nil
	}
	s.compressed = s.compressed[:0]
	c.scratch.Put(s)
}

// compress compresses plaintext into a buffer of s. If ok is false, the caller must use plaintext instead: its size is
// outside the limits for compression, or compression saves less than a sixteenth.
func (c *Codec) compress(s *scratch, plaintext []byte) (compressed []byte, ok bool) {
	if len(plaintext) < compressBytesMin || len(plaintext) > MaxInflated {
		return nil, false
	}
	if cap(s.compressed) == 0 {
		s.compressed = make([]byte, 0, len(plaintext))
	}
	s.compressed = c.encoder.EncodeAll(plaintext, s.compressed[:0])
	return s.compressed, len(s.compressed) <= len(plaintext)-len(plaintext)/16
}

// CiphertextBytes returns the length of the part of a value's envelope that no store can compress: all but its header.
func (c *Codec) CiphertextBytes(plaintext []byte) int {
	s := c.get()
	defer c.put(s)
	if compressed, ok := c.compress(s, plaintext); ok {
		plaintext = compressed
	}
	return nonceLength + len(plaintext) + tagLength
}

// decompress appends the decompressed data to dst, at most MaxInflated bytes (I5). The decoder would count the existing
// contents of dst against that limit, so decompress passes it only the spare capacity of dst.
func (c *Codec) decompress(dst, compressed []byte) ([]byte, error) {
	out, err := c.decoder.DecodeAll(compressed, dst[len(dst):])
	if err != nil {
		return nil, err
	}
	if len(out) > MaxInflated {
		return nil, zstd.ErrDecoderSizeExceeded
	}
	if len(dst) == 0 {
		return out, nil
	}
	return append(dst, out...), nil // harmless if out already lies in dst's spare capacity
}
