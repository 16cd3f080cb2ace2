package engine

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// fullDisk is a file system in memory that reports a size, and no room for the ballast.
type fullDisk struct {
	vfs.FS
	bytes uint64
}

func (d fullDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: d.bytes, AvailBytes: 200 << 20}, nil
}

func TestMemTablesFitMemoryAndBallast(t *testing.T) {
	for _, c := range []struct{ memoryGiB, diskGiB, memTableMiB, ballastMiB uint64 }{
		{8, 100, 32, 128}, {1, 100, 16, 128}, {0, 100, 16, 128}, {8, 8, 16, 64},
	} {
		e := must(OpenPebble("store", Options{FS: fullDisk{vfs.NewMem(), c.diskGiB << 30}, MemoryBytes: c.memoryGiB << 30})).(*pebbleEngine)
		if e.opts.MemTableBytes != c.memTableMiB<<20 || e.ballast.size != c.ballastMiB<<20 {
			t.Errorf("%+v: memtables of %d bytes, and a ballast of %d", c, e.opts.MemTableBytes, e.ballast.size)
		}
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	}
}
