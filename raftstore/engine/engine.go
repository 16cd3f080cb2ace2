package engine

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Engine holds one store's ordered keys and values. It is safe for concurrent use. Iterators and views are not: each
// belongs to one goroutine at a time, and all must be closed before the engine.
type Engine interface {
	// Reader reads the latest state. An iterator does not see writes made after NewIter.
	storage.Reader
	// Commit applies b atomically. If sync is set, b and every batch committed before it are durable on return; an
	// empty batch can be used just to sync. After an error, it is unknown whether b has taken effect. A malformed batch
	// never takes effect.
	Commit(b *storage.Batch, sync bool) error
	// NewView returns a reader of the current state, which sees no later commit and no later ingest. NewView never
	// fails, but on a closed or failed engine the view's reads return an error. A view pins the memtables and files
	// that existed when it was created, so a view that stays open for minutes may hold several times
	// Options.MemTableBytes of memory.
	NewView() storage.View
	// IngestAndExcise first makes every earlier batch durable. Then, in one atomic and durable step, it removes all keys
	// in in.Excise and adds in.Tables and in.Local. On success, the files in.Tables have been removed. Reads that start
	// during the atomic step wait for its end. A malformed ingest has no effect.
	IngestAndExcise(ctx context.Context, in Ingest) error
	// AddTable first makes every earlier batch durable. Then it adds the keys of a synced table from a TableWriter, atomically
	// and durably, as a batch would. Reads do not wait for it. The file stays, but must never change.
	AddTable(ctx context.Context, path string) error
	// MergeSmallTables rewrites runs of small tables, such as those of AddTable, as larger ones. It changes no key.
	MergeSmallTables(ctx context.Context) error
	// Compact rewrites the tables of a span, so that deleted data there leaves the disk. While it runs, it needs space for
	// another copy of the remaining data in the span. It returns early when ctx ends.
	//
	// If paced is set, all compactions make many short pauses for the next minute, so that other calls stay fast. They
	// make none while much data is committed. If paced is not set, any earlier pacing ends. paused is the sum of
	// the pauses during the call.
	Compact(ctx context.Context, s Span, paced bool) (paused time.Duration, err error)
	// Purge is an unpaced Compact of each span that also rewrites the tables outside it that share a file with keys of it, as they
	// may after an ingest. That takes a seek in each divided file, and a compaction per level for each such table. It
	// changes no key. It returns when the old tables and write-ahead logs are removed, and fails if a reader keeps one for a minute.
	Purge(ctx context.Context, spans ...Span) error
	// ShrinkCache lowers the size of the block cache for good, to make room for another cache of the process.
	ShrinkCache(bytes int)
	// Metrics returns the engine's current statistics.
	Metrics() Metrics
	// Close makes all committed batches durable and frees the engine. It waits for calls in progress.
	Close() error
}

// Span is an interval of engine keys: Start is inclusive, End is exclusive, and neither has a timestamp suffix.
type Span struct{ Start, End []byte }

// Contains reports whether key lies in the span.
func (s Span) Contains(key []byte) bool {
	return keys.Compare(s.Start, key) <= 0 && keys.Compare(key, s.End) < 0
}

// Ingest is one atomic replacement of a span.
type Ingest struct {
	// Tables are paths, in Options.FS, of files written by TableWriter and synced. Their keys lie in Excise and the
	// tables do not overlap each other.
	Tables []string
	// Excise is the span from which all keys are removed first. Start must be less than End.
	Excise Span
	// Second, if set, is another span that is replaced in the same way. It lies above Excise and the keys of Local, and
	// nothing else may write to it meanwhile. Each table lies in one of the two.
	Second Span
	// Local is a small batch that writes a range's local records and deletes its old Raft log. It can be nil. All its
	// keys and spans must lie outside Excise. Its writes take effect in order, like those of a committed batch.
	Local *storage.Batch
}

// Metrics holds an engine's statistics. The in-memory engine sets only Ingests.
type Metrics struct {
	DiskBytes      uint64 // all files of the engine
	DiskFreeBytes  uint64 // free space of the file system; 0: not reported
	DiskTotalBytes uint64 // size of the file system; 0: not reported
	TableBytes     uint64 // the tables of the current state, without obsolete ones
	Tables         uint64 // their number
	JournalBytes   uint64 // an estimate of their part in keys.JournalSpan
	Ingests        uint64 // the number of ingests

	Scrub *vipkvpb.WorkProgress // immutable; nil between two scrubs

	CompactionDebtBytes    uint64 // an estimate of what compactions have yet to write
	CompactedBytes         uint64 // written by compactions since the engine was opened
	ReadAmplification      uint64 // the sorted runs that a read may have to consult
	WriteStalls            uint64 // times that writes were stopped to let flushes or compactions catch up
	CacheBytes             uint64 // of the block cache
	CacheHits, CacheMisses uint64

	RowsWritten uint64 // sets and deletes in committed batches
	RowsRead    uint64 // by iterators that are closed
	Seeks       uint64 // point reads, and seeks of iterators that are closed
	DiskWaits   uint64 // reads that told a storage.DiskWaiter of a wait, by views that are closed
	DirectSyncs uint64 // syncs of the write-ahead log that were one direct write (package directlog)
}
