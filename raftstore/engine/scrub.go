package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/vipkv/vipkv/proto/byterate"
)

const (
	// scrubInterval is the time from the end of one scrub to the start of the next.
	scrubInterval = 7 * 24 * time.Hour
	// scrubRetry replaces scrubInterval after a scrub that has left a table out, for instance for lack of descriptors.
	scrubRetry = time.Hour
	// A scrub pauses for scrubPause after every deviceReadBytes, so it reads at most 8 MiB a second. Foreground.Yield cannot
	// replace that limit, because it does not notice a disk that is slow only for reads.
	scrubPause = time.Second / 32
	// scrubSaveBytes is how much a scrub verifies between two saves of its progress, in whole tables.
	scrubSaveBytes = 64 << 20
)

// scrubLoop verifies the checksums of all tables at every scrubInterval, until the engine closes. Damage fails the engine.
// Otherwise damage in data that nobody reads would stay hidden, perhaps until the other replicas are gone.
func (e *pebbleEngine) scrubLoop() {
	sleepUnlessClosing(e.opts.ScrubDelay, e.closing)
	s := e.loadScrub()
	for pause := s.dueIn(); ; pause = s.rest() {
		sleepUnlessClosing(pause, e.closing)
		if e.closed.Load() || e.fail.get() != nil {
			return
		}
		s = e.scrub(s)
	}
}

// scrub continues the scrub in s, or else verifies the tables that the store has now. It returns the new state.
func (e *pebbleEngine) scrub(s scrubState) scrubState {
	sizes := e.tableFiles()
	files := slices.Sorted(maps.Keys(sizes))
	if s.Last == 0 {
		s = scrubState{Last: slices.Max(append(files, 0))}
	}
	var done, total uint64
	for file, size := range sizes {
		if file <= s.Last {
			total += size
		}
		if file <= s.After {
			done += size
		}
	}
	var meter byterate.Meter
	defer e.scrubbing.Store(nil)
	saved := done
	for _, file := range slices.DeleteFunc(files, func(file uint64) bool { return file <= s.After || file > s.Last }) {
		e.scrubbing.Store(meter.Observe(done, total))
		name := tableKind().name(file)
		switch err := asDamage(e.verifyTable(name)); {
		case e.closed.Load():
			e.saveScrub(s)
			return s
		case err == nil || !e.isLive(file): // a compaction may have removed or truncated it meanwhile
		case errors.Is(err, ErrCorrupt):
			e.fail.set(fmt.Errorf("verify file %s: %w", name, err))
			return s
		default:
			e.opts.Logger.Warn("cannot read a table to verify it", "file", name, "error", err)
			s.LeftOut = true
		}
		if s.After, done = file, done+sizes[file]; done-saved >= scrubSaveBytes {
			e.saveScrub(s)
			saved = done
		}
	}
	s = scrubState{LeftOut: s.LeftOut, EndedMs: time.Now().UnixMilli()}
	e.saveScrub(s)
	return s
}

// tableFiles returns the bytes of the current tables by the numbers of their files. After an excise, several share one.
func (e *pebbleEngine) tableFiles() map[uint64]uint64 {
	sizes := map[uint64]uint64{}
	levels, _ := e.db.SSTables() // fails only if it has to read properties
	for _, table := range slices.Concat(levels...) {
		sizes[uint64(table.BackingSSTNum)] += table.Size
	}
	return sizes
}

// isLive reports whether the store's current state needs a table's file.
func (e *pebbleEngine) isLive(file uint64) bool {
	_, live := e.tableFiles()[file]
	return live
}

// verifyTable reads all blocks of a table from the disk. It bypasses both the block cache and the page cache.
func (e *pebbleEngine) verifyTable(name string) error {
	return e.verifyBlocks(name, func(bytes int64) error {
		sleepUnlessClosing(scrubPause*time.Duration(bytes)/deviceReadBytes, e.closing)
		if e.closed.Load() {
			return os.ErrClosed
		}
		return e.yield()
	})
}

// verifyBlocks is verifyTable with the caller's pace. It calls beforeRead before each read, and ends with its error.
func (e *pebbleEngine) verifyBlocks(name string, beforeRead func(bytes int64) error) error {
	file, err := openOnDevice(e.opts.FS, e.opts.FS.PathJoin(e.dir, name))
	if err != nil {
		return err
	}
	file.beforeRead = func() error { return beforeRead(min(file.size, deviceReadBytes)) }
	r, err := openTable(file)
	if err != nil {
		return err
	}
	return errors.Join(checkBlocks(r, file), r.Close())
}

// openTable returns a reader without a cache, which owns the file.
func openTable(file File) (*sstable.Reader, error) {
	in, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	o := tableOptions(MemFS())
	o.EnsureDefaults()
	r, err := sstable.NewReader(context.Background(), in, o.MakeReaderOptions())
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	return r, nil
}

// checkBlocks verifies that each block of a table has its checksum and can be decompressed. Pebble's ValidateBlockChecksums
// leaves out the values of older versions, and allocates twice the table's size.
func checkBlocks(r *sstable.Reader, file File) error {
	layout, err := r.Layout()
	if err != nil {
		return err
	}
	var stored, plain []byte
	for _, handle := range blocksOf(layout) {
		length := int(handle.Length + block.TrailerLen)
		stored = slices.Grow(stored[:0], length)[:length]
		if _, err := file.ReadAt(stored, int64(handle.Offset)); err != nil {
			return err
		}
		if err := block.ValidateChecksum(r.BlockReader().ChecksumType(), stored, handle); err != nil {
			return err
		}
		content, compression := stored[:handle.Length], block.CompressionIndicator(stored[handle.Length])
		if compression == block.NoCompressionIndicator {
			continue
		}
		if length, err = block.DecompressedLen(compression, content); err != nil {
			return err
		}
		plain = slices.Grow(plain[:0], length)[:length]
		if err := block.DecompressInto(compression, content, plain); err != nil {
			return err
		}
	}
	return nil
}

// blocksOf returns all blocks of a table, in the order of their offsets.
func blocksOf(l *sstable.Layout) []block.Handle {
	blocks := slices.Concat(l.Index, l.ValueBlock,
		[]block.Handle{l.TopIndex, l.RangeDel, l.RangeKey, l.ValueIndex, l.Properties, l.MetaIndex, l.BlobReferenceIndex})
	for _, data := range l.Data {
		blocks = append(blocks, data.Handle)
	}
	for _, filter := range l.Filter {
		blocks = append(blocks, filter.Handle)
	}
	slices.SortFunc(blocks, func(a, b block.Handle) int { return cmp.Compare(a.Offset, b.Offset) })
	return slices.DeleteFunc(blocks, func(h block.Handle) bool { return h.Length == 0 })
}
