package erasures

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/vipkv/vipkv/proto/input"
)

// Parsing a gibibyte takes many seconds, which would delay the refusal of endless input. Only copying it would overlook where the
// input goes wrong. So the input is copied ahead of the parser for as long as a sample of each block looks like a list.

// A block's sample has up to sampleLines lines.
const sampleLines = 16

// lookahead passes on input that cannot be read twice, and keeps it in a spool. The samples decide only how far it reads ahead, so
// a misjudged one costs nothing but time.
type lookahead struct {
	in      io.Reader
	kept    *spool
	spooled spoolReader
	block   []byte
	total   int  // bytes read from in
	ended   bool // in has no more
	sampler *scanner
}

func (l *lookahead) Read(p []byte) (int, error) {
	for {
		if n, err := l.spooled.Read(p); err != io.EOF || l.ended {
			return n, err
		}
		if err := l.advance(); errors.Is(err, input.ErrTooLong) {
			return 0, fmt.Errorf("%w; split it", err)
		} else if err != nil {
			return 0, err
		}
	}
}

// advance adds blocks to the spool until one needs the parser. The whole head does, as soon as any of it arrives.
func (l *lookahead) advance() error {
	if l.block == nil {
		l.block, l.sampler = make([]byte, spoolBlockBytes), newScanner(nil)
	}
	for {
		inHead, n := l.total < headBytes, 0
		for n < len(l.block) && !l.ended && (n == 0 || !inHead) { // io.ReadFull would hide that a gzip file is cut off
			more, err := l.in.Read(l.block[n:])
			if n, l.ended = n+more, err == io.EOF; err != nil && !l.ended {
				return err
			}
		}
		l.total += n
		if err := l.kept.add(l.block[:n]); err != nil || l.ended || inHead || !l.looksLikeList(l.block[:n]) {
			return err
		}
	}
}

// looksLikeList reports whether a block has whole lines, and the first of them are readable.
func (l *lookahead) looksLikeList(block []byte) bool {
	start := bytes.IndexByte(block, '\n') + 1
	end := start
	for range sampleLines {
		end += bytes.IndexByte(block[end:], '\n') + 1
	}
	l.sampler.reset(bytes.NewReader(block[start:end]))
	return end > start && l.sampler.each(func(Entry) {}) == nil
}
