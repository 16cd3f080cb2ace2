package engine

import (
	"bytes"
	"crypto/rand"
	"path/filepath"
	"testing"

	"github.com/petermattis/goid"
)

type idleWaiter struct{}

func (idleWaiter) Pause()  {}
func (idleWaiter) Resume() {}

// The kernel decides what stays cached, so the test logs the waits, and checks only the bytes.
func TestWatchedReadsOfPartlyCachedFiles(t *testing.T) {
	const size = 8 << 20
	path, content := filepath.Join(t.TempDir(), "table"), make([]byte, size)
	_, _ = rand.Read(content)
	fs := pausingFS{DefaultFS(), new(watches)}
	if err := WriteFile(fs, path, content); err != nil {
		t.Fatal(err)
	}
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, cached := range []int64{size, size / 2, 0} {
		w, got := &watch{waiter: idleWaiter{}}, make([]byte, size-1)
		fs.watches.swap(goid.Get(), w)
		evictPages(f.Fd(), cached, size)
		if n, err := f.ReadAt(got, 1); n != len(got) || err != nil || !bytes.Equal(got, content[1:]) {
			t.Errorf("%d bytes cached: the read is wrong: %d bytes, %v", cached, n, err)
		}
		t.Logf("%d bytes cached: waited: %v", cached, w.paused)
	}
}
