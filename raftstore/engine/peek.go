package engine

import (
	"errors"
	"io"
	"log/slog"

	"github.com/cockroachdb/pebble/v2"
)

// PeekKeys reports for each key whether the store in dir has it. It changes no file and takes no lock, so it may fail
// while a process uses the store. It reads the whole write-ahead log, so it takes about as long as OpenPebble.
func PeekKeys(fs FS, dir string, keys ...[]byte) (found []bool, err error) {
	fail := &failure{failed: make(chan struct{})}
	o := tableOptions(unlockedFS{fs})
	o.ReadOnly = true
	o.LoggerAndTracer = &pebbleLogger{log: slog.New(slog.DiscardHandler), fail: fail}
	o.Logger = o.LoggerAndTracer
	db, err := openDB(dir, o)
	if err != nil {
		return nil, classify(err)
	}
	defer func() { err = errors.Join(err, closeDB(db), fail.get()) }()
	for _, key := range keys {
		_, value, err := db.Get(key)
		found = append(found, err == nil)
		if err == nil {
			err = value.Close()
		}
		if err != nil && !errors.Is(err, pebble.ErrNotFound) {
			return nil, classify(err)
		}
	}
	return found, nil
}

// unlockedFS takes no locks. Pebble would create its lock file even to read a store.
type unlockedFS struct{ FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
