package engine

import (
	"bytes"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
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
	await := func(event string, happened func(*pebble.Metrics) bool) {
		end := time.Now().Add(time.Minute)
		for ticks := time.Tick(time.Millisecond); !happened(e.db.Metrics()); {
			if (<-ticks).After(end) {
				t.Fatalf("no %s", event)
			}
		}
	}
	flush(0, 4*deleted, 0)
	must(0, e.db.Compact(t.Context(), keys.LogEntry(1, 0), keys.LogEntry(2, 0), false))
	flush(0, 7000, deleted)
	await("count of the deletions", func(m *pebble.Metrics) bool { return m.Keys.TombstoneCount > 0 || m.Compact.TombstoneDensityCount > 0 })
	if c := e.db.Metrics().Compact; c.NumInProgress+c.TombstoneDensityCount > 0 {
		t.Fatal("the first table is compacted")
	}
	flush(3*deleted, 100, deleted)
	await("compaction of the second table", func(m *pebble.Metrics) bool { return m.Compact.TombstoneDensityCount > 0 })
}
