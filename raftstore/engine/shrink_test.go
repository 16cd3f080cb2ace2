package engine_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func TestShrunkCacheGivesMemoryBack(t *testing.T) {
	const cacheBytes, values = 8 << 20, 8000
	e, err := engine.OpenPebble(t.TempDir(), engine.Options{CacheBytes: cacheBytes, MemTableBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	key := func(i int) []byte { return keys.Version(fmt.Appendf(nil, "%05d", i), 1) }
	b := &storage.Batch{}
	for i := range values {
		b.Set(key(i), make([]byte, 1<<10))
	}
	if err := e.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	start, end := keys.DataSpan(nil, nil)
	if _, err := e.Compact(t.Context(), engine.Span{Start: start, End: end}, false); err != nil {
		t.Fatal(err)
	}
	cachedAfterReading := func() uint64 {
		for i := range values {
			if _, err := e.Get(key(i)); err != nil {
				t.Fatal(err)
			}
		}
		return e.Metrics().CacheBytes
	}
	before := cachedAfterReading()
	e.ShrinkCache(cacheBytes * 3 / 4)
	if after := cachedAfterReading(); after > cacheBytes/2 || before <= cacheBytes/2 {
		t.Errorf("the cache had %d bytes, and has %d", before, after)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	e.ShrinkCache(1) // a command may still be running
}
