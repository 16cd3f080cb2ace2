package engine

import (
	"bytes"
	"compress/flate"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// zfsFile lets a preallocation succeed and reserves nothing, as OpenZFS does.
type zfsFile struct{ File }

func (zfsFile) Preallocate(int64, int64) error { return nil }

func TestBallastTakesSpaceOnZFS(t *testing.T) {
	const size = 2<<20 + 100
	path := filepath.Join(t.TempDir(), Ballast)
	f, err := CreateFile(vfs.Default, path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := (&ballast{size: size}).fill(zfsFile{f}); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil || len(content) != size {
		t.Fatalf("the file has %d bytes: %v", len(content), err)
	}
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestSpeed)
	if _, err := w.Write(content); err != nil || w.Close() != nil || packed.Len() < size {
		t.Errorf("compression leaves %d bytes: %v", packed.Len(), err)
	}
	if bytes.Contains(content[1:], content[:4096]) {
		t.Error("deduplication would free the space")
	}
}
