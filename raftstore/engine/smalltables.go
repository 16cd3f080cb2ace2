package engine

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/vipkv/vipkv/proto/keys"
)

// The tables of AddTable usually enter the last level, where Pebble rewrites nothing unless a table from above overlaps it. So they
// would stay small for ever, and each costs memory.

const (
	smallTableBytes = 8 << 20
	// mergedTables is the number of neighbours that one compaction merges.
	mergedTables = 16
)

// MergeSmallTables implements Engine.
func (e *pebbleEngine) MergeSmallTables(ctx context.Context) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	levels, err := e.db.SSTables()
	if err != nil {
		return e.result(err)
	}
	for _, s := range smallRuns(levels[len(levels)-1]) {
		if ctx.Err() != nil || e.ballast.lowOnSpace() {
			break
		}
		if err := e.result(e.runDetached(func() error { return e.rewrite(ctx, s) })); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// smallRuns returns a span for each run of mergedTables small tables in a sorted level.
func smallRuns(level []pebble.SSTableInfo) (runs []Span) {
	prefix := func(key []byte) []byte { return key[:keys.Split(key)] }
	first := 0
	for i, t := range level {
		if t.Size > smallTableBytes {
			first = i + 1
		} else if i+1-first == mergedTables {
			if s := (Span{prefix(level[first].Smallest.UserKey), prefix(t.Largest.UserKey)}); keys.Compare(s.Start, s.End) < 0 {
				runs = append(runs, s)
			}
			first = i + 1
		}
	}
	return runs
}

// rewrite compacts a span, including the last level. For that, it adds a table that deletes the span's range keys. These are a kind
// of Pebble's keys that a store never has, so no data changes.
func (e *pebbleEngine) rewrite(ctx context.Context, s Span) error {
	err := e.ingestFile(ctx, func(path string) error {
		f, err := CreateFile(e.opts.FS, path)
		if err != nil {
			return err
		}
		t := NewTableWriter(f)
		t.err = t.w.RangeKeyDelete(s.Start, s.End)
		_, err = t.Finish()
		return errors.Join(err, f.Close())
	})
	if err != nil {
		return err
	}
	return e.db.Compact(ctx, s.Start, s.End, false)
}

// MergeSmallTables implements Engine.
func (e *memEngine) MergeSmallTables(context.Context) error { return nil } // it has no tables
