package engine_test

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// A consistency check reads all rows through the block cache, which Pebble's iterators cannot bypass.
func TestScanLeavesHotBlocksInTheCache(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it writes and reads 256 MiB")
	}
	const rows, hotRows = 256 << 10, 8 << 10
	fs := storeOfKiBs(t, rows)
	for _, rowsPerGet := range []int{8, 80, 800} {
		e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs, CacheBytes: 16 << 20, MemTableBytes: 256 << 10, ScrubDelay: time.Hour})
		must(t, err)
		random, gets, misses := rand.New(rand.NewPCG(1, 1)), 0, 0
		get := func() {
			_, err := e.Get(kibKey(random.IntN(hotRows)))
			must(t, err)
		}
		for range 2 * hotRows {
			get()
		}
		view := e.NewView()
		it, err := view.NewIter(storage.IterOptions{})
		must(t, err)
		for n, ok := 0, it.SeekGE(kibKey(0)); ok; n, ok = n+1, it.Next() {
			if n%rowsPerGet == 0 {
				before := engine.PebbleMetrics(e).BlockCache.Misses
				get()
				gets, misses = gets+1, misses+int(engine.PebbleMetrics(e).BlockCache.Misses-before)
			}
		}
		t.Logf("with a get for each %d KiB of the scan, %d gets miss %d blocks", rowsPerGet, gets, misses)
		if rowsPerGet == 8 && misses > gets/10 {
			t.Error("the scan has evicted blocks that are read often")
		}
		must(t, errors.Join(it.Close(), view.Close(), e.Close()))
	}
}
