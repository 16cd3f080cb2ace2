package engine

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/storage"
)

// AddTable implements Engine. It removes no keys, so it needs no swapMu.
func (e *pebbleEngine) AddTable(ctx context.Context, path string) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	if _, err := readTable(ctx, e.opts.FS, path, false); err != nil {
		return err
	}
	return e.result(e.runDetached(func() error {
		if err := e.syncWAL(); err != nil || e.fail.get() != nil {
			return err
		}
		return e.ingestFile(ctx, func(link string) error {
			return e.ballast.retry(func() error { return vfs.LinkOrCopy(e.opts.FS, path, link) })
		})
	}))
}

// ingestFile lets create make a temporary table, ingests that, and removes it.
func (e *pebbleEngine) ingestFile(ctx context.Context, create func(path string) error) error {
	paths := []string{e.opts.FS.PathJoin(e.dir, localTablePrefix+strconv.FormatUint(e.localTableSeq.Add(1), 10))}
	err := create(paths[0])
	if err == nil {
		e.tablePace.ingesting.Add(1)
		defer e.tablePace.ingesting.Add(-1)
		err = e.db.Ingest(ctx, paths)
	}
	if failed := e.fail.get(); failed != nil { // the disk must not change any more (I5)
		return failed
	}
	return errors.Join(err, removeFiles(e.opts.FS, paths))
}

// AddTable implements Engine.
func (e *memEngine) AddTable(ctx context.Context, path string) error {
	b, err := ReadTable(ctx, e.fs, path)
	if err != nil {
		return err
	}
	return e.ingest(b)
}

// ReadTable returns a batch that sets the keys of a table from a TableWriter.
func ReadTable(ctx context.Context, fs FS, path string) (*storage.Batch, error) {
	t, err := readTable(ctx, fs, path, true)
	if err != nil {
		return nil, fmt.Errorf("read %w", err)
	}
	b := new(storage.Batch)
	for _, i := range t.items {
		b.Set(i.key, i.value)
	}
	return b, nil
}
