package enginetest

import (
	"context"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// Harness is an open engine with the operations that a test can perform on it.
type Harness struct {
	Engine engine.Engine
	FS     engine.FS // holds the tables to ingest
	Dir    string    // an existing directory in FS
	// Reopen closes the engine and opens it again.
	Reopen func() error
	// Crash simulates a power loss, opens the engine again, and sets Engine and FS. All synced batches survive. keep,
	// which is at least 0, is the number of unsynced batches that survive too. An implementation may ignore keep, or
	// reduce it if there are fewer unsynced batches.
	Crash func(keep int) error
	// FlushOrCompact makes the engine flush or compact its data. It does nothing for an engine without files.
	FlushOrCompact func() error
	// Close closes the engine and frees its resources.
	Close func() error

	tables int // the number of calls of Table
}

// Table writes a table with kvs, which must be sorted, and returns its path. File names repeat after 26 calls.
func (h *Harness) Table(kvs []KV) (string, error) {
	h.tables++
	path := h.FS.PathJoin(h.Dir, "table-"+string(rune('a'+h.tables%26)))
	f, err := engine.CreateFile(h.FS, path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	w := engine.NewTableWriter(f)
	defer w.Abort()
	for _, kv := range kvs {
		if err := w.Set(kv.Key, kv.Value); err != nil {
			return "", err
		}
	}
	_, err = w.Finish()
	return path, err
}

// Ingest atomically replaces the data in span by kvs and applies the batch local. It splits kvs over two tables.
func (h *Harness) Ingest(span engine.Span, kvs []KV, local *storage.Batch) error {
	in := engine.Ingest{Excise: span, Local: local}
	half := len(kvs) / 2
	for _, part := range [][]KV{kvs[half:], kvs[:half]} { // out of order; one part may be empty
		path, err := h.Table(part)
		if err != nil {
			return err
		}
		in.Tables = append(in.Tables, path)
	}
	return h.Engine.IngestAndExcise(context.Background(), in)
}

// dataSpan returns the engine span for the data keys in [start, end). An empty end means the end of all data.
func dataSpan(start, end string) engine.Span {
	lower, upper := keys.DataSpan([]byte(start), []byte(end))
	return engine.Span{Start: lower, End: upper}
}

func logSpan(id proto.RangeID, from, to uint64) (start, end []byte) {
	return keys.LogEntry(id, from), keys.LogEntry(id, to)
}

// bare returns the engine key for k without a timestamp.
func bare(k string) []byte { return keys.Data([]byte(k)) }

// version returns the engine key for k with the timestamp ts.
func version(k string, ts uint64) []byte { return keys.Version([]byte(k), proto.Timestamp(ts)) }

// batch returns a batch of Set operations. Its arguments are alternating keys and values.
func batch(kv ...[]byte) *storage.Batch {
	var b storage.Batch
	for i := 0; i+1 < len(kv); i += 2 {
		b.Set(kv[i], kv[i+1])
	}
	return &b
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func commit(t testing.TB, h *Harness, b *storage.Batch, sync bool) {
	t.Helper()
	noError(t, h.Engine.Commit(b, sync))
}

// expect fails the test unless r holds exactly the content of m.
func expect(t testing.TB, m Model, r storage.Reader) {
	t.Helper()
	diff, err := m.Diff(r)
	noError(t, err)
	if diff != "" {
		t.Fatal(diff)
	}
}
