package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
)

// SmallFileBytesMax is the limit of a file with a configuration, a secret, a key or certificates.
const SmallFileBytesMax = 1 << 20

// ErrTooLong is the cause of the error for input that exceeds its limit.
var ErrTooLong = errors.New("is longer than the limit")

func tooLong(what string, limit int64) error {
	return fmt.Errorf("%s %w of %s", what, ErrTooLong, FormatSize(uint64(limit)))
}

// Limit returns a reader that fails with ErrTooLong if r has more than limit bytes.
func Limit(r io.Reader, limit int64) io.Reader { return &limitedReader{r, "the file", limit, limit} }

type limitedReader struct {
	in          io.Reader
	name        string
	limit, left int64
}

func (l *limitedReader) Read(p []byte) (n int, err error) {
	if l.left >= 0 {
		n, err = l.in.Read(p[:min(int64(len(p))-1, l.left)+1])
	}
	if l.left -= int64(n); l.left < 0 {
		return max(n-1, 0), tooLong(l.name, l.limit)
	}
	return n, err
}

// ReadAtMost is os.ReadFile for a file of up to limit bytes. It reads no more than that, also from a device or a pipe.
func ReadAtMost(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	} else if info.Size() > limit {
		return nil, tooLong(path, limit)
	}
	content := bytes.NewBuffer(make([]byte, 0, info.Size()+bytes.MinRead))
	if _, err := content.ReadFrom(&limitedReader{f, path, limit, limit}); err != nil {
		return nil, err
	}
	return content.Bytes(), nil
}

// ReadSmall is ReadAtMost with the limit SmallFileBytesMax.
func ReadSmall(path string) ([]byte, error) { return ReadAtMost(path, SmallFileBytesMax) }
