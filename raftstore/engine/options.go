package engine

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Options configure an engine. Every field may be left zero. The in-memory engine uses FS only.
type Options struct {
	// FS holds the store directory and the tables to ingest. Default: the operating system's.
	FS FS
	// CacheBytes is the size of the cache of uncompressed blocks. A larger cache saves reads and takes memory. Two
	// memtables come on top of it; further ones take their memory from the cache. Default 64 MiB.
	CacheBytes int64
	// MemTableBytes is the size of one memtable, of which there are at most 4. Writes stall when all are full. With a
	// larger memtable, more Raft log entries are deleted while they are still in memory, and so are never flushed. But
	// memory use and recovery time grow. Default 16 MiB.
	MemTableBytes uint64
	// MemoryBytes is the memory that the process may use. If both it and the disk are roomy, the default of MemTableBytes
	// follows CacheBytes up to 32 MiB, which halves the compactions out of level 0.
	MemoryBytes uint64
	// WALBytesPerSync is the number of bytes of the write-ahead log after which Pebble starts a sync in the background.
	// A sync that a commit waits for then has less to write, so its latency varies less. Default 512 KiB.
	WALBytesPerSync int
	// MaxOpenFiles bounds open table files. Default 1000.
	MaxOpenFiles int
	// CompactionsMax bounds compactions that run at the same time. Default: the number of CPUs, at least 2, at most 4.
	CompactionsMax int
	// SpaceInterval is the time between two checks of the disk space: see spaceLoop. Default 10 s.
	SpaceInterval time.Duration
	// RecordInterval is the time between two updates of the file Synced. After a crash, damage to the writes of this
	// last period may go unnoticed. Each update takes one small write and a sync. Default 1 s.
	RecordInterval time.Duration
	// ScrubDelay is the time from OpenPebble to the first scrub (see scrubLoop). It leaves the disk to recovery. Default
	// 5 s.
	ScrubDelay time.Duration
	// ScrubAtStartBytes is the size up to which a store is scrubbed after each start. A larger one continues its scrub, or
	// its rest. Default 512 MiB, which take about a minute.
	ScrubAtStartBytes int64
	// Foreground, if set, returns the work to which flushes, compactions and scrubs give way, or nil while there is none.
	Foreground func() Foreground
	// Logger receives Pebble's messages. Default: they are discarded.
	Logger *slog.Logger
	// OnFatal is called once, with the first fatal error (I5): a failed write, sync, flush or compaction, or
	// corruption. errors.Is(err, ErrFailed) is true for it, and every later call returns it. OnFatal runs on any
	// goroutine with locks held, so it must neither block nor call the engine. Default: no call.
	OnFatal func(error)

	logDisk logDisk // see chooseLogDisk
}

const (
	defaultCacheBytes      = 64 << 20
	defaultMemTableBytes   = 16 << 20
	defaultWALBytesPerSync = 512 << 10
	defaultMaxOpenFiles    = 1000
	defaultSpaceInterval   = 10 * time.Second
	defaultRecordInterval  = time.Second
	defaultScrubDelay      = 5 * time.Second
	defaultScrubAtStart    = 512 << 20
	largeMemTableBytes     = 32 << 20
	memTablesMax           = 4
	roomyMemoryBytes       = 7 << 30  // what is usable of 8 GiB
	roomyDiskBytes         = 16 << 30 // its reserve has room for the larger ballast
)

// pebbleFormat is Pebble's format for stores and for the tables of range snapshots. Pebble upgrades a store to it for
// good, and an older node cannot ingest newer tables. So a change needs a new FormatVersion and a version gate.
const pebbleFormat = pebble.FormatValueSeparation

// withDefaults returns o with defaults for the fields that are zero, except MemTableBytes, and with its FS in a rereadFS.
func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	o.FS = rereadFS{FS: o.FS}
	if o.CacheBytes == 0 {
		o.CacheBytes = defaultCacheBytes
	}
	if o.WALBytesPerSync == 0 {
		o.WALBytesPerSync = defaultWALBytesPerSync
	}
	if o.MaxOpenFiles == 0 {
		o.MaxOpenFiles = defaultMaxOpenFiles
	}
	if o.SpaceInterval == 0 {
		o.SpaceInterval = defaultSpaceInterval
	}
	if o.RecordInterval == 0 {
		o.RecordInterval = defaultRecordInterval
	}
	if o.ScrubDelay == 0 {
		o.ScrubDelay = defaultScrubDelay
	}
	if o.ScrubAtStartBytes == 0 {
		o.ScrubAtStartBytes = defaultScrubAtStart
	}
	if o.CompactionsMax == 0 {
		o.CompactionsMax = min(4, max(2, runtime.NumCPU()))
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.OnFatal == nil {
		o.OnFatal = func(error) {}
	}
	return o
}

// memTableBytesFor returns the default size of a memtable. Two large ones would be most of a node with a small cache.
func memTableBytesFor(cacheBytes int64, memoryBytes, diskBytes uint64) uint64 {
	if memoryBytes >= roomyMemoryBytes && diskBytes >= roomyDiskBytes {
		return uint64(min(max(cacheBytes, defaultMemTableBytes), largeMemTableBytes))
	}
	return defaultMemTableBytes
}

// tableOptions returns the options that determine the format of a table. They are the same for a store's own tables and
// for those of a TableWriter.
func tableOptions(fs FS) *pebble.Options {
	o := &pebble.Options{
		FS:                      fs, // with nil, Pebble would start a goroutine to monitor the disk
		Comparer:                newComparer(),
		FormatMajorVersion:      pebbleFormat,
		BlockPropertyCollectors: []func() pebble.BlockPropertyCollector{newTimeCollector},
		Filters:                 map[string]pebble.FilterPolicy{fullFilter.Name(): fullFilter}, // Pebble adds that of the levels
	}
	for i := range o.Levels {
		o.Levels[i].BlockSize = 8 << 10      // a point read that misses the cache loads a whole block
		o.Levels[i].IndexBlockSize = 8 << 10 // and a block of the index; Pebble adds a top level
		o.Levels[i].FilterPolicy = sparseFilter{}
	}
	return o
}

// tableBytesPerCacheByte is the largest ratio of the tables' size to the cache's at which the Bloom filters of all
// tables are taken to fit into the cache. With entries of 100 bytes, they then take 40 % of it.
const tableBytesPerCacheByte = 32

// checkFiltersFit decides whether new iterators use the Bloom filters of the last level, which holds most of the data.
// The filter of a table is one block of up to some megabytes. If it is not in the cache, reading it costs far more than
// the search that it may save. The filters of the other levels are always used.
func (e *pebbleEngine) checkFiltersFit() {
	e.filtersFit.Store(e.db.Metrics().Total().TablesSize/tableBytesPerCacheByte <= e.opts.CacheBytes-e.cacheGiven.Load())
}

func (e *pebbleEngine) ShrinkCache(bytes int) {
	if e.enter() != nil {
		return
	}
	defer e.leave()
	e.cacheGiven.Add(int64(bytes))
	e.cache.Reserve(bytes)
}

// pebbleOptions returns the options of a store.
func (e *pebbleEngine) pebbleOptions() *pebble.Options {
	direct := directFS{e.failingFS(), e.opts.logDisk, e.ballast}
	fs := &gradualFS{FS: freshLogsFS{direct, &e.lastPurgedLog}, dir: e.dir, ballast: e.ballast, pacer: &e.pacer,
		closing: e.closing}
	e.synced.dir = e.dir
	e.synced.FS = &fence{FS: pacedFS{FS: fs, pacer: &e.pacer, closing: e.closing},
		fail: &e.fail, ballast: e.ballast, closing: e.closing}
	tables := &bufferedFS{FS: &e.synced, pace: tablePace{foreground: e.opts.Foreground, backlog: e.compactionBacklog, threads: runtime.GOMAXPROCS(0)}}
	e.tablePace, e.pacer.spreadWork = &tables.pace, tables.pace.spreadWork
	p := tableOptions(tables)
	// Values are ciphertext, so compression saves only on keys and headers. That pays in the last level, which has most of
	// the data and is rewritten least.
	for i := range len(p.Levels) - 1 {
		p.Levels[i].Compression = func() *sstable.CompressionProfile { return sstable.NoCompression }
	}
	p.Levels[len(p.Levels)-1].Compression = func() *sstable.CompressionProfile { return sstable.SnappyCompression }
	p.Local.ReadaheadConfig = readaheadConfig()
	// Pebble subtracts its memtables from the cache. There are usually two: the current one, and one kept for reuse.
	p.CacheSize = e.opts.CacheBytes + 2*int64(e.opts.MemTableBytes)
	p.MemTableSize = e.opts.MemTableBytes
	p.MemTableStopWritesThreshold = memTablesMax
	// A compaction out of level 0 rewrites most of the next level, so wait until three memtables have been flushed.
	// Each flush adds a sublevel to level 0, and Pebble counts each sublevel as 2.
	p.L0CompactionThreshold = 2 * usualSublevels
	// Disable read-triggered compactions. The store reads keys before it writes them, so a write load would keep
	// triggering such compactions.
	p.Experimental.ReadSamplingMultiplier = -1
	// Pebble stops all writes when level 0 reaches this threshold. The value is too high to be reached in practice, so
	// that level 0 absorbs bursts of writes.
	p.L0StopWritesThreshold = 1000
	p.LBaseMaxBytes = 64 << 20
	p.TargetFileSizes[0] = 4 << 20
	p.FlushSplitBytes = 8 << 20
	p.Experimental.L0CompactionConcurrency = 6
	p.Experimental.CompactionDebtConcurrency = 128 << 20
	p.CompactionConcurrencyRange = func() (int, int) { return 1, e.opts.CompactionsMax }
	p.WALBytesPerSync = e.opts.WALBytesPerSync
	p.MaxOpenFiles = e.opts.MaxOpenFiles
	p.LoggerAndTracer = &pebbleLogger{log: e.opts.Logger, fail: &e.fail}
	p.Logger = p.LoggerAndTracer
	p.EventListener = &pebble.EventListener{
		BackgroundError: e.backgroundError,
		ManifestCreated: e.synced.manifestCreated,
		WALCreated:      func(pebble.WALCreateInfo) { tables.pace.hurryFlush() },
		FlushBegin:      func(i pebble.FlushInfo) { tables.pace.beginFlush(i, e.opts.MemTableBytes) },
		FlushEnd: func(i pebble.FlushInfo) {
			e.pacer.flushed(i)
			fs.jobEnded()
		},
		CompactionEnd:   func(pebble.CompactionInfo) { fs.jobEnded() },
		TableIngested:   func(pebble.TableIngestInfo) { fs.jobEnded() },
		WriteStallBegin: func(pebble.WriteStallBeginInfo) { e.writeStalls.Add(1) },
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			err := fmt.Errorf("%w: file %s: %w", ErrCorrupt, i.Path, i.Details)
			e.failedRead.Store(&err)
			e.fail.set(err)
		},
	}
	return p
}

// pebbleLogger writes Pebble's messages to the engine's log. Pebble expects Fatalf to end the process. Here Fatalf
// records the engine's failure and returns. From then on no call of the engine succeeds.
type pebbleLogger struct {
	log  *slog.Logger
	fail *failure
}

func (l *pebbleLogger) Infof(format string, args ...any) {
	if l.log.Enabled(context.Background(), slog.LevelDebug) {
		l.log.Debug("pebble", "text", fmt.Sprintf(format, args...))
	}
}

func (l *pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("pebble error", "text", fmt.Sprintf(format, args...))
}

func (l *pebbleLogger) Fatalf(format string, args ...any) {
	for _, a := range args {
		if err, ok := a.(error); ok {
			// Keep the text before the first verb of format, and wrap err so that errors.Is finds it.
			text, _, _ := strings.Cut(format, "%")
			l.fail.set(fmt.Errorf("%s%w", text, err))
			return
		}
	}
	l.fail.set(fmt.Errorf(format, args...))
}

func (l *pebbleLogger) Eventf(context.Context, string, ...any) {}

func (l *pebbleLogger) IsTracingEnabled(context.Context) bool { return false }
