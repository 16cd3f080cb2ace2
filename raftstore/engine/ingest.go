package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/cockroachdb/pebble/v2"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// item is a key and its value. In a localRun, the value nil means a tombstone.
type item struct{ key, value []byte }

// plan is a validated copy of an Ingest.
type plan struct {
	span   Span     // the span to excise
	second Span     // Ingest.Second
	paths  []string // of all tables, including empty ones
	tables []table  // sorted, without empty ones
	local  []localRun
}

// localRun is the net effect of Ingest.Local on the keys below the excised span, or on those above it. Each localRun is
// written to one table.
type localRun struct {
	dels  []Span // the spans to delete first; sorted and disjoint
	items []item // the keys to set or delete after that; sorted
}

// planIngest validates an ingest and returns its plan. If readItems is true, it also reads the items of the tables.
// Both engines call planIngest, so they refuse the same ingests.
func planIngest(ctx context.Context, fs FS, in Ingest, readItems bool) (plan, error) {
	var p plan
	start, end := in.Excise.Start, in.Excise.End
	if validateKey(start) != nil || validateKey(end) != nil || keys.Compare(start, end) >= 0 ||
		keys.Split(start) != len(start) || keys.Split(end) != len(end) {
		return p, fmt.Errorf("%w: the excised span is empty, or a bound is malformed or has a suffix",
			ErrBadIngest)
	}
	p.span = Span{slices.Clone(in.Excise.Start), slices.Clone(in.Excise.End)}
	p.second = Span{slices.Clone(in.Second.Start), slices.Clone(in.Second.End)}
	p.paths = slices.Clone(in.Tables)
	for _, path := range p.paths {
		t, err := readTable(ctx, fs, path, readItems)
		if err != nil {
			return p, err
		}
		if t.first == nil {
			continue
		}
		if holds := func(s Span) bool { return s.Contains(t.first) && s.Contains(t.last) }; !holds(in.Excise) && !holds(in.Second) {
			return p, fmt.Errorf("%w: table %s has keys outside the excised span", ErrBadIngest, path)
		}
		p.tables = append(p.tables, t)
	}
	slices.SortFunc(p.tables, func(a, b table) int { return keys.Compare(a.first, b.first) })
	for i := 1; i < len(p.tables); i++ {
		if a, b := p.tables[i-1], p.tables[i]; keys.Compare(a.last, b.first) >= 0 {
			return p, fmt.Errorf("%w: tables %s and %s overlap", ErrBadIngest, a.path, b.path)
		}
	}
	var err error
	p.local, err = planLocal(in)
	return p, err
}

// planLocal splits in.Local at the excised span into one localRun for each side. A single table for both sides would
// cover the excised span, and so overlap the other ingested tables. Pebble refuses overlapping tables.
func planLocal(in Ingest) ([]localRun, error) {
	if in.Local == nil || in.Local.SizeBytes() == 0 {
		return nil, nil
	}
	if err := checkBatch(in.Local); err != nil {
		return nil, fmt.Errorf("%w: Ingest.Local: %w", ErrBadIngest, err)
	}
	var below, above storage.Batch
	for op := range in.Local.Ops {
		isBelow := keys.Compare(op.Key, in.Excise.Start) < 0
		if op.Kind == storage.OpDeleteRange {
			if keys.Compare(op.Key, op.Value) >= 0 {
				continue // an empty span
			}
			isBelow = keys.Compare(op.Value, in.Excise.Start) <= 0
		}
		side := &above
		if isBelow {
			side = &below
		} else if keys.Compare(op.Key, in.Excise.End) < 0 {
			return nil, fmt.Errorf("%w: Ingest.Local overlaps the excised span", ErrBadIngest)
		}
		switch op.Kind {
		case storage.OpSet:
			side.Set(op.Key, op.Value)
		case storage.OpDelete:
			side.Delete(op.Key)
		case storage.OpDeleteRange:
			side.DeleteRange(op.Key, op.Value)
		}
	}
	var runs []localRun
	for _, b := range []*storage.Batch{&below, &above} {
		if b.SizeBytes() > 0 {
			runs = append(runs, flatten(b))
		}
	}
	return runs, nil
}

// flatten returns the net effect of a batch: the deleted spans, and the last surviving write of each key. An ingested
// table cannot express the order of operations, because all its entries share one sequence number. A write that a later
// range deletion covers must therefore be left out.
func flatten(b *storage.Batch) localRun {
	var run localRun
	for op := range b.Ops {
		switch op.Kind {
		case storage.OpSet:
			run.items = append(run.items, item{op.Key, append([]byte{}, op.Value...)})
		case storage.OpDelete:
			run.items = append(run.items, item{op.Key, nil})
		case storage.OpDeleteRange:
			s := Span{op.Key, op.Value}
			run.items = slices.DeleteFunc(run.items, func(i item) bool { return s.Contains(i.key) })
			run.dels = append(run.dels, s)
		}
	}
	slices.SortStableFunc(run.items, func(a, b item) int { return keys.Compare(a.key, b.key) })
	last := run.items[:0]
	for i, it := range run.items { // keep the last write of each key
		if i+1 == len(run.items) || keys.Compare(it.key, run.items[i+1].key) != 0 {
			last = append(last, it)
		}
	}
	run.items = last
	slices.SortFunc(run.dels, func(a, b Span) int { return keys.Compare(a.Start, b.Start) })
	var joined []Span // run.dels, with overlapping and adjacent spans merged
	for _, s := range run.dels {
		if n := len(joined); n > 0 && keys.Compare(s.Start, joined[n-1].End) <= 0 {
			if keys.Compare(s.End, joined[n-1].End) > 0 {
				joined[n-1].End = s.End
			}
			continue
		}
		joined = append(joined, s)
	}
	run.dels = joined
	return run
}

// IngestAndExcise implements Engine (I3). Pebble links the tables into the store's directory. Then it writes a single
// record to its log or its manifest. That record covers the excise, the caller's tables and the tables built for
// Ingest.Local, which makes the ingest atomic.
func (e *pebbleEngine) IngestAndExcise(ctx context.Context, in Ingest) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	if err := ctx.Err(); err != nil {
		return err
	}
	p, err := planIngest(ctx, e.opts.FS, in, false)
	if err != nil {
		return fmt.Errorf("ingest: %w", err)
	}
	if err = e.result(e.runDetached(func() error { return e.ingest(ctx, p) })); err != nil {
		return fmt.Errorf("ingest: %w", err)
	}
	return nil
}

// ingest executes a plan. If the engine fails meanwhile, ingest may return nil; the caller reports the failure (see
// pebbleEngine.result).
func (e *pebbleEngine) ingest(ctx context.Context, p plan) (err error) {
	paths := make([]string, 0, len(p.tables)+len(p.local))
	replaces, err := e.hasKeys(p.second)
	if err != nil {
		return err
	}
	var local, rewritten []string
	for _, t := range p.tables {
		if replaces && p.second.Contains(t.first) {
			rewritten = append(rewritten, t.path)
		} else {
			paths = append(paths, t.path)
		}
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, removeFiles(e.opts.FS, local))
		}
	}()
	newPath := func() string {
		local = append(local, e.opts.FS.PathJoin(e.dir, localTablePrefix+strconv.FormatUint(e.localTableSeq.Add(1), 10)))
		return local[len(local)-1]
	}
	for _, run := range p.local {
		if err := writeLocal(e.opts.FS, newPath(), run); err != nil {
			return err
		}
	}
	if replaces {
		if err := writeReplacement(ctx, e.opts.FS, newPath(), p.second, rewritten); err != nil {
			return err
		}
	}
	if err := e.syncWAL(); err != nil || e.fail.get() != nil {
		return err
	}
	paths = append(paths, local...)
	err = e.withSwapLock(func() error {
		span := pebble.KeyRange{Start: p.span.Start, End: p.span.End}
		_, err := e.db.IngestAndExcise(ctx, paths, nil, nil, span)
		return err
	})
	if err != nil || e.fail.get() != nil {
		return err
	}
	return removeFiles(e.opts.FS, p.paths) // the empty tables, and those that Pebble could not remove
}

func removeFiles(fs FS, paths []string) error {
	var all error
	for _, p := range paths {
		if err := fs.Remove(p); err != nil && !errors.Is(err, os.ErrNotExist) {
			all = errors.Join(all, err)
		}
	}
	return all
}

// writeLocal writes the table for one localRun.
func writeLocal(fs FS, path string, run localRun) (err error) {
	f, err := CreateFile(fs, path)
	if err != nil {
		return err
	}
	defer func() {
		if cerr := f.Close(); err == nil {
			err = cerr
		}
	}()
	t := NewTableWriter(f)
	defer t.Abort()
	for _, s := range run.dels {
		if err := t.w.DeleteRange(s.Start, s.End); err != nil {
			return err
		}
	}
	for _, i := range run.items {
		if i.value == nil {
			err = t.w.Delete(i.key)
		} else {
			err = t.w.Set(i.key, i.value)
		}
		if err != nil {
			return err
		}
	}
	_, err = t.Finish()
	return err
}
