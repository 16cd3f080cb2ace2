package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
)

const (
	// scrubInterval is the time from the end of one scrub to the start of the next.
	scrubInterval = 7 * 24 * time.Hour
	// scrubRetry replaces scrubInterval after a scrub that has left a table out, for instance for lack of descriptors.
	scrubRetry = time.Hour
	// A scrub pauses for scrubPause after every deviceReadBytes, so it reads at most 8 MiB a second.
	scrubPause = time.Second / 32
)

// scrubLoop verifies the checksums of all tables, soon after the start and then at every scrubInterval, until the
// engine closes. Damage fails the engine. Otherwise damage in data that nobody reads would stay hidden, perhaps until
// the other replicas are gone.
func (e *pebbleEngine) scrubLoop() {
	for pause := e.opts.ScrubDelay; ; {
		sleepUnlessClosing(pause, e.closing)
		if e.closed.Load() || e.fail.get() != nil {
			return
		}
		if pause = scrubInterval; !e.scrub() {
			pause = scrubRetry
		}
	}
}

// scrub verifies the tables that the store has now. It returns false if it has left one out.
func (e *pebbleEngine) scrub() (complete bool) {
	levels, err := e.db.SSTables()
	if err != nil {
		e.opts.Logger.Warn("cannot list the tables to verify them", "error", err)
		return false
	}
	seen := map[string]bool{} // after an excise, several tables share one file
	complete = true
	for _, level := range levels {
		for _, table := range level {
			name := tableKind().name(uint64(table.BackingSSTNum))
			if seen[name] {
				continue
			}
			seen[name] = true
			err := asDamage(e.verifyTable(name))
			switch {
			case e.closed.Load():
				return false
			case err == nil || !e.isLive(name): // a compaction may have removed or truncated it meanwhile
			case errors.Is(err, ErrCorrupt):
				e.fail.set(fmt.Errorf("verify file %s: %w", name, err))
				return false
			default:
				e.opts.Logger.Warn("cannot read a table to verify it", "file", name, "error", err)
				complete = false
			}
		}
	}
	return complete
}

// isLive reports whether the store's current state needs the named table.
func (e *pebbleEngine) isLive(name string) bool {
	levels, _ := e.db.SSTables() // fails only if it has to read properties
	for _, level := range levels {
		for _, table := range level {
			if tableKind().name(uint64(table.BackingSSTNum)) == name {
				return true
			}
		}
	}
	return false
}

// verifyTable reads all blocks of a table from the disk. It bypasses both the block cache and the page cache.
func (e *pebbleEngine) verifyTable(name string) error {
	return e.verifyBlocks(name, func(bytes int64) error {
		sleepUnlessClosing(scrubPause*time.Duration(bytes)/deviceReadBytes, e.closing)
		if e.closed.Load() {
			return os.ErrClosed
		}
		return nil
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
	if err = r.ValidateBlockChecksums(); err == nil {
		err = verifyValueBlocks(r, file)
	}
	return errors.Join(err, r.Close())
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

// verifyValueBlocks checks the blocks in which Pebble keeps the values of older versions. ValidateBlockChecksums checks
// their index, but not them.
func verifyValueBlocks(r *sstable.Reader, file File) error {
	layout, err := r.Layout()
	if err != nil {
		return err
	}
	var content []byte
	for _, handle := range layout.ValueBlock {
		length := int(handle.Length + block.TrailerLen)
		content = slices.Grow(content[:0], length)[:length]
		if _, err := file.ReadAt(content, int64(handle.Offset)); err != nil {
			return err
		}
		if err := block.ValidateChecksum(r.BlockReader().ChecksumType(), content, handle); err != nil {
			return err
		}
	}
	return nil
}
