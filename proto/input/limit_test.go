package input

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLimitIsExact(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, []byte("12345"), 0o600); err != nil {
		t.Fatal(err)
	}
	for limit, want := range map[int64]error{0: ErrTooLong, 4: ErrTooLong, 5: nil, 6: nil} {
		streamed, streamErr := io.ReadAll(Limit(strings.NewReader("12345"), limit))
		whole, err := ReadAtMost(path, limit)
		if !errors.Is(streamErr, want) || !errors.Is(err, want) || int64(len(streamed)) != min(limit, 5) || want == nil && string(whole) != "12345" {
			t.Errorf("limit %d: %q, %v; %q, %v", limit, streamed, streamErr, whole, err)
		}
	}
	if _, err := ReadSmall("/dev/zero"); err == nil || err.Error() != "/dev/zero is longer than the limit of 1MiB" {
		t.Errorf("a file without a size: %v", err)
	}
}
