package engine_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const filledKeys = 2000

func numberedKey(i int) []byte { return fmt.Appendf(nil, "k%05d", i) }

// filledStore returns a store that has the even numbered keys in its last level. Its memtables have reached their full
// size.
func filledStore(t *testing.T, o engine.Options) engine.Engine {
	t.Helper()
	e, err := engine.OpenPebble(storeDir, o)
	must(t, err)
	t.Cleanup(func() { must(t, e.Close()) })
	for range 10 {
		var b storage.Batch
		for i := 0; i < filledKeys; i += 2 {
			b.Set(keys.Version(numberedKey(i), 7), make([]byte, 100))
		}
		must(t, errors.Join(e.Commit(&b, false), engine.FlushOrCompact(e, false)))
	}
	must(t, engine.FlushOrCompact(e, true))
	return e
}

// lookUpAll seeks each numbered key with a new iterator.
func lookUpAll(t *testing.T, r storage.Reader) {
	t.Helper()
	for i := range filledKeys {
		it, err := r.NewIter(storage.IterOptions{})
		must(t, err)
		if found := it.SeekPrefixGE(keys.Data(numberedKey(i))); found != (i%2 == 0) {
			t.Fatalf("key %d: found %v", i, found)
		}
		must(t, it.Close())
	}
}

func TestPointReadsUseBloomFilters(t *testing.T) {
	e := filledStore(t, engine.Options{FS: engine.MemFS(), MemTableBytes: 1 << 20})
	view := e.NewView()
	defer view.Close()
	for _, r := range []storage.Reader{e, view} {
		before := engine.PebbleMetrics(e).Filter.Hits
		lookUpAll(t, r)
		if saved := engine.PebbleMetrics(e).Filter.Hits - before; saved < filledKeys/2*9/10 {
			t.Errorf("%T: filters answered %d of %d seeks for absent keys", r, saved, filledKeys/2)
		}
	}
}

func TestCacheSmallerThanTheMemtablesHoldsBlocks(t *testing.T) {
	e := filledStore(t, engine.Options{FS: engine.MemFS(), MemTableBytes: 4 << 20, CacheBytes: 4 << 20})
	lookUpAll(t, e)
	before := engine.PebbleMetrics(e).BlockCache
	lookUpAll(t, e)
	after := engine.PebbleMetrics(e).BlockCache
	if hits, misses := after.Hits-before.Hits, after.Misses-before.Misses; hits < filledKeys || misses > hits/100 {
		t.Errorf("%d hits and %d misses", hits, misses)
	}
}

// Older nodes must be able to open a store and to ingest a range snapshot, whatever version of Pebble has written them.
func TestPebbleFormatsArePinned(t *testing.T) {
	fs := engine.MemFS()
	filledStore(t, engine.Options{FS: fs, MemTableBytes: 1 << 20})
	desc, err := pebble.Peek(storeDir, fs)
	must(t, err)
	if desc.FormatMajorVersion != 24 {
		t.Errorf("the store has Pebble's format %d", desc.FormatMajorVersion)
	}
	var table bytes.Buffer
	w := engine.NewTableWriter(&table)
	must(t, errors.Join(w.Set(keys.Data([]byte("k")), nil), finish(w)))
	// A table ends with its version and Pebble's magic number.
	if end := table.Bytes()[table.Len()-12:]; string(end) != "\x07\x00\x00\x00\xf0\x9f\xaa\xb3\xf0\x9f\xaa\xb3" {
		t.Errorf("a table ends with %x", end)
	}
}
