package engine

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// Pebble excises only one span in an ingest. So if Ingest.Second has any keys, its tables are rewritten as one table that
// also deletes the span.

// hasKeys reports whether there is a key in a span, which may be the zero value.
func (e *pebbleEngine) hasKeys(s Span) (bool, error) {
	if s.Start == nil {
		return false, nil
	}
	it, err := e.db.NewIter(&pebble.IterOptions{LowerBound: s.Start, UpperBound: s.End})
	if err != nil {
		return false, err
	}
	found := it.First()
	return found, it.Close()
}

// writeReplacement writes a table that replaces the content of a span with that of the sorted tables at sources.
func writeReplacement(ctx context.Context, fs FS, path string, s Span, sources []string) (err error) {
	f, err := CreateFile(fs, path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	t := NewTableWriter(f)
	defer t.Abort()
	if err := t.w.DeleteRange(s.Start, s.End); err != nil {
		return err
	}
	for _, source := range sources {
		if err := t.copyFrom(ctx, fs, source); err != nil {
			return err
		}
	}
	_, err = t.Finish()
	return err
}

// copyFrom adds the items of the table at path.
func (t *TableWriter) copyFrom(ctx context.Context, fs FS, path string) error {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	o := tableOptions(fs)
	o.EnsureDefaults()
	it, err := pebble.NewExternalIterWithContext(ctx, o, nil, [][]sstable.ReadableFile{{f}})
	if err != nil {
		return errors.Join(err, f.Close())
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var value []byte
		if value, err = it.ValueAndErr(); err == nil {
			err = t.Set(it.Key(), value)
		}
	}
	return errors.Join(err, it.Close())
}
