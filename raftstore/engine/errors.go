package engine

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

var (
	// ErrClosed is returned by an engine after Close, and by the in-memory engine after a simulated crash.
	ErrClosed = errors.New("engine is closed")
	// ErrFailed is returned by every call after the first fatal error (I5). The returned error also wraps the fatal
	// error. The engine acknowledges no more writes. The caller must close the store and open it again.
	ErrFailed = errors.New("engine has failed")
	// ErrCorrupt means that bytes on disk differ from the bytes that were written.
	ErrCorrupt = errors.New("store is corrupt")
	// ErrDiskFull means that a write failed for lack of disk space.
	ErrDiskFull = errors.New("disk is full")
	// ErrLocked means that another process has the directory open. Tests also get it if they open one store twice.
	ErrLocked = errors.New("store directory is in use by another process")
	// ErrForeignDir means that the directory holds files that are not those of a store.
	ErrForeignDir = errors.New("directory is not empty and not a VIPKV store")
	// ErrNewerFormat is matched by a *NewerFormatError.
	ErrNewerFormat = errors.New("store was written by a newer version")
	// ErrNoIdentity is returned by ReadIdentity for a store that has not joined a cluster.
	ErrNoIdentity = errors.New("store has no identity")
	// ErrBadIngest means that an Ingest violates the conditions documented on its fields.
	ErrBadIngest = errors.New("bad ingest")
	// ErrBadKey means that a key is not a prefix with an optional suffix (see package keys).
	ErrBadKey = errors.New("malformed engine key")
)

// NewerFormatError means that this release cannot read a store. Found is the store's format, and Supported is the
// newest format that this release reads.
type NewerFormatError struct{ Found, Supported uint32 }

func (e *NewerFormatError) Error() string {
	return fmt.Sprintf("store has format %d, this version reads up to format %d: use a newer version",
		e.Found, e.Supported)
}

// Is makes errors.Is(e, ErrNewerFormat) true.
func (e *NewerFormatError) Is(target error) bool { return target == ErrNewerFormat }

// classify wraps an error from Pebble or the file system in ErrCorrupt or ErrDiskFull, if one of them applies.
func classify(err error) error {
	switch {
	case err == nil, errors.Is(err, ErrCorrupt), errors.Is(err, ErrDiskFull):
		return err
	case pebble.IsCorruptionError(err):
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	case vfs.IsNoSpaceError(err):
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return err
}

// failure keeps an engine's first fatal error (I5) and reports it once.
type failure struct {
	first  atomic.Pointer[error]
	opened atomic.Bool   // false during OpenPebble, which returns the error instead of calling notify
	notify func(error)   // Options.OnFatal
	failed chan struct{} // closed after first is set
}

// set records and reports err, unless there is an earlier error.
func (f *failure) set(err error) {
	err = fmt.Errorf("%w: %w", ErrFailed, classify(err))
	if !f.first.CompareAndSwap(nil, &err) {
		return
	}
	close(f.failed)
	if f.opened.Load() {
		f.notify(err)
	}
}

// get returns the first error, or nil.
func (f *failure) get() error {
	if p := f.first.Load(); p != nil {
		return *p
	}
	return nil
}
