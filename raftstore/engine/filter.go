package engine

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/vipkv/vipkv/proto/keys"
)

// fullFilter has 10 bits for each key prefix, which gives 1 % false positives. The tables of releases up to 0.5.0 have it.
const fullFilter = bloom.FilterPolicy(10)

// sparseFilter is fullFilter without the records of streams. They are most of a store's keys, and are mostly read in
// spans, for which a filter is of no use.
type sparseFilter struct{}

// Name is stored in tables. Pebble reads a table without its filter if it does not know the name, so older releases
// need no gate. The name must change if isRecord does.
func (sparseFilter) Name() string { return "vipkv.bloom.1" }

func (sparseFilter) MayContain(t pebble.FilterType, filter, prefix []byte) bool {
	return isRecord(prefix) || fullFilter.MayContain(t, filter, prefix)
}

func (sparseFilter) NewWriter(t pebble.FilterType) pebble.FilterWriter {
	return sparseWriter{fullFilter.NewWriter(t)}
}

type sparseWriter struct{ pebble.FilterWriter }

func (w sparseWriter) AddKey(prefix []byte) {
	if !isRecord(prefix) {
		w.FilterWriter.AddKey(prefix)
	}
}

// isRecord reports whether the prefix of an engine key is that of a keys.StreamRecord.
func isRecord(prefix []byte) bool {
	const dataByte, spaceAt, rowBytes = 3, 1 + keys.TenantLength, 1 + 8 + 1 // the part, the number, the sentinel
	if len(prefix) <= spaceAt || prefix[0] != dataByte || prefix[spaceAt] != byte(keys.SpaceStreams) {
		return false
	}
	_, row, _ := bytes.Cut(prefix[spaceAt+1:], []byte{0, 1}) // the end of the stream's name
	return len(row) == rowBytes && row[0] == keys.PartRecords
}
