package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/sstable"
)

const (
	// scrubInterval is the time from the end of one scrub to the start of the next.
	scrubInterval = 7 * 24 * time.Hour
	// A scrub pauses for scrubPause after every scrubStepBytes, so it reads at most 8 MiB a second.
	scrubStepBytes = 256 << 10
	scrubPause     = time.Second / 32
)

// scrubLoop verifies the checksums of all tables, soon after the start and then at every scrubInterval, until the
// engine closes. Damage fails the engine. Otherwise damage in data that nobody reads would stay hidden, perhaps until
// the other replicas are gone.
func (e *pebbleEngine) scrubLoop() {
	for pause := e.opts.ScrubDelay; ; pause = scrubInterval {
		sleepUnlessClosing(pause, e.closing)
		if e.closed.Load() || e.fail.get() != nil {
			return
		}
		e.scrub()
	}
}

// scrub verifies the tables that the store has now.
func (e *pebbleEngine) scrub() {
	levels, err := e.db.SSTables()
	if err != nil {
		e.opts.Logger.Warn("cannot list the tables to verify them", "error", err)
		return
	}
	seen := map[string]bool{} // after an excise, several tables share one file
	file := &scrubbedFile{closing: e.closing}
	for _, level := range levels {
		for _, table := range level {
			name := tableKind().name(uint64(table.BackingSSTNum))
			if seen[name] {
				continue
			}
			seen[name] = true
			err := asDamage(e.verifyTable(name, file))
			switch {
			case e.closed.Load():
				return
			case err == nil || !e.isLive(name): // a compaction may have removed or truncated it meanwhile
			case errors.Is(err, ErrCorrupt):
				e.fail.set(fmt.Errorf("verify file %s: %w", name, err))
				return
			default:
				e.opts.Logger.Warn("cannot read a table to verify it", "file", name, "error", err)
			}
		}
	}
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

// verifyTable reads all blocks of a table through file, and bypasses the block cache.
func (e *pebbleEngine) verifyTable(name string, file *scrubbedFile) (err error) {
	if file.File, err = e.opts.FS.Open(e.opts.FS.PathJoin(e.dir, name)); err != nil {
		return err
	}
	in, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	o := tableOptions(e.opts.FS)
	o.EnsureDefaults()
	r, err := sstable.NewReader(context.Background(), in, o.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, in.Close())
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// scrubbedFile paces the reads of a scrub, and ends them when the engine closes.
type scrubbedFile struct {
	File
	closing  <-chan struct{}
	unpaused int // bytes read since the last pause
}

func (f *scrubbedFile) ReadAt(p []byte, off int64) (int, error) {
	for f.unpaused += len(p); f.unpaused >= scrubStepBytes; f.unpaused -= scrubStepBytes {
		sleepUnlessClosing(scrubPause, f.closing)
	}
	select {
	case <-f.closing:
		return 0, os.ErrClosed
	default:
		return f.File.ReadAt(p, off)
	}
}
