package engine

import (
	"bytes"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// The deletions fill a sixth of the first table's blocks, and most of the second's.
func TestOnlyDenseDeletionsStartACompaction(t *testing.T) {
	const deleted = 10_000
	e := must(OpenPebble("store", Options{FS: vfs.NewMem()})).(*pebbleEngine)
	defer func() { must(0, e.Close()) }()
	flush := func(from, sets, deletions int) {
		var b storage.Batch
		for i := range sets + deletions {
			if key := keys.LogEntry(1, uint64(from+i)); i < sets {
				b.Set(key, bytes.Repeat([]byte("v"), 100))
			} else {
				b.Delete(key)
			}
		}
		must(0, e.Commit(&b, false))
		must(0, e.db.Flush())
	}
	compacts := func(within time.Duration) bool {
		for end := time.Now().Add(within); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if e.db.Metrics().Compact.TombstoneDensityCount > 0 {
				return true
			}
		}
		return false
	}
	flush(0, 4*deleted, 0)
	must(0, e.db.Compact(t.Context(), keys.LogEntry(1, 0), keys.LogEntry(2, 0), false))
	if flush(0, 7000, deleted); compacts(300 * time.Millisecond) {
		t.Fatal("the first table was compacted")
	}
	if flush(3*deleted, 100, deleted); !compacts(time.Minute) {
		t.Error("the second table was not compacted")
	}
}
