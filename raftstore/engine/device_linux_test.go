package engine_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/raftstore/engine"
)

func bytesFromDisk(t *testing.T) int64 {
	var usage unix.Rusage
	must(t, unix.Getrusage(unix.RUSAGE_SELF, &usage))
	return int64(usage.Inblock) * 512
}

func TestScrubReadsTheDiskAndNotThePageCache(t *testing.T) {
	dir := t.TempDir()
	storeWithTable(t, engine.DefaultFS(), dir, 1000, 8)
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	must(t, err)
	f, err := os.Open(tables[0])
	must(t, err)
	defer f.Close()
	must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	before := bytesFromDisk(t)
	content, err := os.ReadFile(tables[0]) // also fills the page cache
	must(t, err)
	if bytesFromDisk(t)-before < int64(len(content)) {
		t.Skip("needs a temporary directory on a disk whose reads the kernel counts")
	}
	e, err := engine.OpenPebble(dir, engine.Options{ScrubDelay: time.Hour})
	must(t, err)
	before = bytesFromDisk(t)
	engine.Scrub(e)
	if read := bytesFromDisk(t) - before; read < int64(len(content)) {
		t.Errorf("a scrub of %d bytes has read %d from the disk", len(content), read)
	}
	must(t, e.Close())
}
