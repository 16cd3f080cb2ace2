package directlog

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// newDisk returns a Disk with an open device for the file path, and the Disk's log.
func newDisk(t *testing.T) (d *Disk, f Device, path string, log *bytes.Buffer) {
	dir, log := t.TempDir(), new(bytes.Buffer)
	if err := checkFileSystem(dir); err != nil {
		t.Skip("needs ext4 or XFS:", err)
	}
	d, path = NewDisk(dir, slog.New(slog.NewTextHandler(log, nil))), filepath.Join(dir, "1.log")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if f = d.Open(path); f == nil {
		t.Fatalf("no device: %s", log)
	}
	t.Cleanup(func() { _ = f.Close() })
	return d, f, path, log
}

func TestOtherFileSystemFallsBack(t *testing.T) {
	var log bytes.Buffer
	d := NewDisk("/proc", slog.New(slog.NewTextHandler(&log, nil)))
	if d.Open("/proc/1.log") != nil || !strings.Contains(log.String(), `uses the page cache" reason="direct writes need ext4 or XFS`) {
		t.Error(&log)
	}
}

// A write that is not aligned is refused like one to a disk with larger blocks.
func TestRefusedWriteFallsBack(t *testing.T) {
	d, f, path, log := newDisk(t)
	err := f.WriteDurably(make([]byte, 100), 1)
	if err == nil {
		t.Skip("needs a file system that does not pass direct writes to the page cache")
	}
	if !errors.Is(err, errors.ErrUnsupported) || d.Open(path) != nil || !strings.Contains(log.String(), "uses the page cache") {
		t.Errorf("%v\n%s", err, log)
	}
}
