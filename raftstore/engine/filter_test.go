package engine

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
)

func TestFilterHasNoFalseNegatives(t *testing.T) {
	text := rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 3, 9, 0xff, keys.PartRecords, byte(keys.SpaceStreams)}), 0, 14)
	rapid.Check(t, func(t *rapid.T) {
		var prefixes [][]byte
		w := sparseFilter{}.NewWriter(pebble.TableFilter)
		for _, name := range rapid.SliceOf(text).Draw(t, "names") {
			seq := rapid.Uint64().Draw(t, "seq")
			kinds := [][]byte{keys.StreamRecord(1, name, seq), keys.StreamHead(1, name), keys.Plain(1, name), name,
				keys.AppendAnnotation(keys.StreamPrefix(1, name), seq, "")}
			kind := rapid.IntRange(0, len(kinds)-1).Draw(t, "kind")
			prefix := keys.Data(kinds[kind])
			if isRecord(prefix) != (kind == 0) {
				t.Fatalf("%x is of kind %d", prefix, kind)
			}
			w.AddKey(prefix)
			prefixes = append(prefixes, prefix)
		}
		filter := w.Finish(nil)
		for _, prefix := range prefixes {
			if !(sparseFilter{}).MayContain(pebble.TableFilter, filter, prefix) {
				t.Fatalf("the filter excludes %x", prefix)
			}
		}
	})
}

// The options of 0.5.0 and the present ones take turns on a store. Each turn flushes a table, and ingests one of a new
// node's snapshot that has only records.
func TestTablesOfBothFiltersAreReadByBothReleases(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fs, value := MemFS(), make([]byte, 4<<10) // enough blocks for a top level of the index
	var written [][]byte
	version := func(key []byte) []byte {
		written = append(written, keys.Version(key, 7))
		return written[len(written)-1]
	}
	for turn := range 3 {
		o := tableOptions(fs)
		if o.DisableAutomaticCompactions = true; turn != 1 {
			o.Filters = nil
			for i := range o.Levels {
				o.Levels[i].IndexBlockSize, o.Levels[i].FilterPolicy = 256<<10, fullFilter
			}
		}
		db, err := pebble.Open("store", o)
		check(err)
		if _, _, _ = db.Get(keys.Data(keys.StreamHead(1, []byte("0/1 is absent")))); turn > 0 && db.Metrics().Filter.Hits != 1 {
			t.Errorf("turn %d: the old filter was not used", turn)
		}
		f, err := fs.Create("snapshot", vfs.WriteCategoryUnspecified)
		check(err)
		snapshot := NewTableWriter(f)
		for i := range 600 {
			name := fmt.Appendf(nil, "%d/%d", turn, i)
			check(db.Set(version(keys.StreamHead(1, name)), nil, pebble.NoSync))
			check(db.Set(version(keys.StreamRecord(1, name, 1)), nil, pebble.NoSync))
			check(snapshot.Set(version(keys.StreamRecord(2, name[:1], uint64(i))), value))
		}
		_, err = snapshot.Finish()
		check(err)
		check(f.Close())
		check(db.Flush())
		check(db.Ingest(t.Context(), []string{"snapshot"}))
		it, err := db.NewIter(&pebble.IterOptions{UseL6Filters: true})
		check(err)
		for _, key := range written {
			if !it.SeekPrefixGE(key) {
				t.Fatalf("turn %d: %x is missing", turn, key)
			}
		}
		check(it.Close())
		check(db.Close())
	}
}
