package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/vipkv/vipkv/proto/storage"
)

// ReadOnly reads a store on which no node runs. It holds the store's lock, and changes no file's content.
type ReadOnly struct{ e *pebbleEngine }

// OpenReadOnly opens the existing store in dir. It makes the checks of OpenPebble, and has its errors.
func OpenReadOnly(fs FS, dir string) (*ReadOnly, error) {
	e := &pebbleEngine{dir: dir, opts: Options{FS: fs}.withDefaults()}
	e.fail.failed = make(chan struct{})
	if err := e.openReadOnly(); err != nil {
		return nil, fmt.Errorf("open store %s: %w", dir, classify(err))
	}
	return &ReadOnly{e}, nil
}

func (e *pebbleEngine) openReadOnly() (err error) {
	fs := e.opts.FS
	if exists, err := IsStore(fs, e.dir); err != nil || !exists {
		return errors.Join(err, errors.New("this is not the data directory of a node"))
	}
	if err := checkMarker(fs, e.dir); err != nil {
		return err
	}
	if e.lock, err = lockDir(fs, e.dir); err != nil {
		return err
	}
	if _, err = e.checkStore(); err == nil {
		o := tableOptions(fs)
		o.ReadOnly, o.Lock = true, e.lock
		o.LoggerAndTracer = &pebbleLogger{log: slog.New(slog.DiscardHandler), fail: &e.fail}
		o.Logger = o.LoggerAndTracer
		o.EventListener = &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}} // the read fails
		if e.db, err = openDB(e.dir, o); err != nil {
			err = asDamage(err)
		}
	}
	if err != nil {
		_ = e.lock.Close() // err is the more useful error
	}
	return err
}

// Get implements storage.Reader.
func (r *ReadOnly) Get(key []byte) ([]byte, error) { return copyValue(r.e.db.Get(key)) }

// NewIter implements storage.Reader.
func (r *ReadOnly) NewIter(o storage.IterOptions) (storage.Iter, error) {
	it, err := r.e.db.NewIter(r.e.iterOptions(o))
	if err != nil {
		return nil, classify(err)
	}
	return &pebbleIter{it: it, lower: o.Lower, upper: o.Upper}, nil
}

// VerifyTables checks every block of every table, as a scrub does, but at the disk's full speed. Damage is ErrCorrupt.
func (r *ReadOnly) VerifyTables(ctx context.Context) error {
	levels, err := r.e.db.SSTables()
	if err != nil {
		return asDamage(err)
	}
	for _, table := range slices.Concat(levels...) {
		name := tableKind().name(uint64(table.BackingSSTNum))
		err := r.e.verifyBlocks(name, func(int64) error { return ctx.Err() })
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("verify file %s: %w", r.e.opts.FS.PathJoin(r.e.dir, name), asDamage(err))
		}
	}
	return nil
}

// Close releases the store. All iterators must be closed.
func (r *ReadOnly) Close() error { return errors.Join(closeDB(r.e.db), r.e.lock.Close()) }
