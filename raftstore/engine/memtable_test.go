package engine

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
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
	for _, c := range []struct{ cacheMiB, memoryGiB, diskGiB, memTableMiB, ballastMiB uint64 }{
		{0, 8, 100, 32, 128}, {0, 1, 100, 16, 128}, {0, 0, 100, 16, 128}, {0, 8, 8, 16, 64},
		{1, 8, 100, 16, 128}, {24, 8, 100, 24, 128}, {32, 8, 100, 32, 128}, {1024, 8, 100, 32, 128},
	} {
		e := must(OpenPebble("store", Options{FS: fullDisk{vfs.NewMem(), c.diskGiB << 30}, MemoryBytes: c.memoryGiB << 30,
			CacheBytes: int64(c.cacheMiB << 20)})).(*pebbleEngine)
		if e.opts.MemTableBytes != c.memTableMiB<<20 || e.ballast.size != c.ballastMiB<<20 {
			t.Errorf("%+v: memtables of %d bytes, and a ballast of %d", c, e.opts.MemTableBytes, e.ballast.size)
		}
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A batch may exceed the memtable, also when a node recovers it with a smaller cache.
func TestLargeBatchesSurviveASmallCache(t *testing.T) {
	const rows = 20
	fs, value := vfs.NewCrashableMem(), bytes.Repeat([]byte("v"), 1<<20)
	for round, cacheBytes := range []int64{64 << 20, 1 << 20, 1 << 20} {
		e := must(OpenPebble("store", Options{FS: fullDisk{fs, 100 << 30}, MemoryBytes: 8 << 30, CacheBytes: cacheBytes}))
		var b storage.Batch
		for i := range min(round+1, 2) * rows {
			if key := keys.LogEntry(1, uint64(i)); i >= round*rows {
				b.Set(key, value)
			} else if !bytes.Equal(must(e.Get(key)), value) {
				t.Errorf("round %d: row %d has changed", round, i)
			}
		}
		must(0, e.Commit(&b, true))
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
		must(0, e.Close())
	}
}
