package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/vipkv/vipkv/proto/keys"
)

// An ingest may divide a table into virtual tables, which share its file. The whole file stays while one of them lives. So
// the deleted rows of a span leave the disk only when the parts outside the span are rewritten too.

// purgeRoundsMax bounds the rounds of rewrites. One is enough, unless an ingest divides a part again meanwhile.
const purgeRoundsMax = 4

// Purge implements Engine.
func (e *pebbleEngine) Purge(ctx context.Context, spans ...Span) error {
	for _, s := range spans {
		if err := e.purgeTables(ctx, s); err != nil {
			return err
		}
	}
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	return e.result(e.runDetached(func() error { return e.removeOldFiles(ctx) }))
}

// purgeTables rewrites tables until no live one needs a file with deleted rows of s.
func (e *pebbleEngine) purgeTables(ctx context.Context, s Span) error {
	if _, err := e.Compact(ctx, s, false); err != nil {
		return err
	}
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	files, err := e.dividedFiles(ctx, s)
	if err != nil {
		return e.result(err)
	}
	return e.result(e.runDetached(func() error { return e.retire(ctx, files) }))
}

// dividedFiles reports, for the number of each file of a virtual table, whether the file has a key of s.
func (e *pebbleEngine) dividedFiles(ctx context.Context, s Span) (map[uint64]bool, error) {
	levels, err := e.db.SSTables()
	if err != nil {
		return nil, err
	}
	files := map[uint64]bool{}
	for _, t := range slices.Concat(levels...) {
		file := uint64(t.BackingSSTNum)
		if _, seen := files[file]; seen || !t.Virtual {
			continue
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		name := tableKind().name(file)
		if files[file], err = e.fileHasKey(name, s); err != nil && e.isLive(file) { // a compaction may have removed it
			return nil, fmt.Errorf("search table %s: %w", name, err)
		}
	}
	return files, nil
}

// fileHasKey searches a table's file for a key of s. Pebble's metadata cannot tell, because it covers only the live parts.
func (e *pebbleEngine) fileHasKey(name string, s Span) (bool, error) {
	f, err := e.opts.FS.Open(e.opts.FS.PathJoin(e.dir, name))
	if err != nil {
		return false, err
	}
	r, err := openTable(f)
	if err != nil {
		return false, err
	}
	it, err := r.NewIter(sstable.NoTransforms, s.Start, s.End, sstable.AssertNoBlobHandles)
	if err != nil {
		return false, errors.Join(err, r.Close())
	}
	found := it.SeekGE(s.Start, 0) != nil
	return found, errors.Join(it.Error(), it.Close(), r.Close())
}

// retire rewrites tables until none needs a file for which files is true.
func (e *pebbleEngine) retire(ctx context.Context, files map[uint64]bool) error {
	for round := 0; ; round++ {
		levels, err := e.db.SSTables()
		if err != nil {
			return err
		}
		parts := slices.DeleteFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool { return !files[uint64(t.BackingSSTNum)] })
		if len(parts) == 0 {
			return nil
		}
		if round == purgeRoundsMax {
			return fmt.Errorf("%d tables still share a file with deleted rows after %d rewrites", len(parts), round)
		}
		for _, t := range parts {
			if err := ctx.Err(); err != nil {
				return err
			}
			// A table of a high level may span most of the store. A compaction takes whole tables, so its first key is enough.
			first := t.Smallest.UserKey[:keys.Split(t.Smallest.UserKey)]
			if err := e.rewrite(ctx, Span{first, immediateSuccessor(nil, first)}); err != nil {
				return err
			}
		}
	}
}

// Purge implements Engine.
func (e *memEngine) Purge(ctx context.Context, spans ...Span) error {
	for _, s := range spans {
		if _, err := e.Compact(ctx, s, false); err != nil {
			return err
		}
	}
	return nil
}
