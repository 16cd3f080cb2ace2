package engine_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// heldFlushes is a file system on which no table is created until release is closed.
type heldFlushes struct {
	engine.FS
	release chan struct{}
}

func (h heldFlushes) Create(name string, c vfs.DiskWriteCategory) (engine.File, error) {
	if strings.HasSuffix(name, ".sst") {
		<-h.release
	}
	return h.FS.Create(name, c)
}

// The power fails while a large machine's memtables wait for their flush, and other files have filled the disk. The ballast's
// space recovers a backlog of more than two memtables. A start that lacks space loses nothing.
func TestPowerLossWithLargeMemTablesOnFullDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it fills the largest memtables")
	}
	const diskBytes, memoryBytes, ballastBytes, chunks = 100 << 30, 8 << 30, 128 << 20, 80 << 20 / chunkBytes
	withFailingStarts(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		open := func(fs engine.FS) (engine.Engine, error) {
			return engine.OpenPebble(storeDir, engine.Options{FS: fs, MemoryBytes: memoryBytes})
		}
		disk := engine.NewCrashableMemFS()
		held := heldFlushes{faultfs.NewSmallFS(disk, diskBytes), make(chan struct{})}
		e, err := open(held)
		check(err)
		_, err = writeChunks(e, 0, chunks)
		enough, tight := faultfs.NewSmallFS(disk.CrashClone(), diskBytes), faultfs.NewSmallFS(disk.CrashClone(), diskBytes)
		close(held.release)
		check(errors.Join(err, e.Close()))

		check(enough.Fill(ballastBytes)) // a clone lacks the ballast's reserved space, which opening would free
		check(tight.Fill(ballastBytes / 2))
		if _, err := open(tight); !errors.Is(err, engine.ErrDiskFull) {
			t.Fatalf("with half of the ballast's space: %v", err)
		}
		tight.Grow(0)
		for _, fs := range []engine.FS{enough, tight} {
			e, err := open(fs)
			check(err)
			for i := range chunks {
				if _, err := e.Get(keys.Store(fmt.Sprintf("chunk%06d", i))); err != nil {
					t.Errorf("chunk %d of %d: %v", i, chunks, err)
					break
				}
			}
			check(e.Close())
		}
	})
}
