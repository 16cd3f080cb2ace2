package input

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
)

const byteOrderMark = "\xef\xbb\xbf"

// The errors for text in an encoding other than UTF-8.
var (
	ErrUTF16 = errors.New("the text is UTF-16; save it as UTF-8, or convert it with iconv -f UTF-16 -t UTF-8")
	ErrUTF32 = errors.New("the text is UTF-32; save it as UTF-8, or convert it with iconv -f UTF-32 -t UTF-8")
)

// checkEncoding recognises UTF-16 and UTF-32 by the first four bytes of a text: by a byte order mark, or by the zero
// bytes around ASCII characters.
func checkEncoding(start []byte) error {
	switch {
	case bytes.HasPrefix(start, []byte("\xff\xfe\x00\x00")), bytes.HasPrefix(start, []byte("\x00\x00\xfe\xff")):
		return ErrUTF32
	case bytes.HasPrefix(start, []byte("\xff\xfe")), bytes.HasPrefix(start, []byte("\xfe\xff")):
		return ErrUTF16
	case len(start) < 4:
		return nil
	case start[0] != 0 && start[1] == 0 && start[2] != 0 && start[3] == 0,
		start[0] == 0 && start[1] != 0 && start[2] == 0 && start[3] != 0:
		return ErrUTF16
	}
	return nil
}

// Text returns the content of a text file without its byte order mark, and with LF in place of CRLF. It refuses UTF-16
// and UTF-32. It does not check that the rest is valid UTF-8, and does not change b.
func Text(b []byte) ([]byte, error) {
	if err := checkEncoding(b); err != nil {
		return nil, err
	}
	return bytes.ReplaceAll(bytes.TrimPrefix(b, []byte(byteOrderMark)), []byte("\r\n"), []byte("\n")), nil
}

// ReadFile reads a text file of up to SmallFileBytesMax, as Text does. Errors name the file.
func ReadFile(path string) ([]byte, error) {
	b, err := ReadSmall(path)
	if err != nil {
		return nil, err
	}
	if b, err = Text(b); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

// Inflate returns the content of r, which may be compressed with gzip.
func Inflate(r io.Reader) (*bufio.Reader, error) {
	const bufferBytes = 64 << 10
	in := bufio.NewReaderSize(r, bufferBytes)
	magic, err := in.Peek(2)
	if err != nil && err != io.EOF {
		return nil, err
	}
	if string(magic) == "\x1f\x8b" {
		inflated, err := gzip.NewReader(in) // reading to the end verifies the checksum
		if err != nil {
			return nil, fmt.Errorf("the file is compressed with gzip, and damaged: %w", err)
		}
		in = bufio.NewReaderSize(inflated, bufferBytes)
	}
	return in, nil
}

// NewReader is like Text for input of any length, but leaves the ends of lines as they are. The input may be compressed
// with gzip.
func NewReader(r io.Reader) (*bufio.Reader, error) {
	in, err := Inflate(r)
	if err != nil {
		return nil, err
	}
	start, err := in.Peek(4)
	if err != nil && err != io.EOF {
		return nil, err
	}
	if err := checkEncoding(start); err != nil {
		return nil, err
	}
	if bytes.HasPrefix(start, []byte(byteOrderMark)) {
		_, _ = in.Discard(len(byteOrderMark)) // cannot fail: the bytes are buffered
	}
	return in, nil
}
