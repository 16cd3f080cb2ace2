// Package archive is the layout of backups in a store. docs/internals/formats.md describes its objects.
//
// A run has one timestamp, and a Part for each of its tenants. A Chain is a tenant's full part with the incremental parts
// that continue it; each moment of a chain can be restored. Tenants are told apart by the id of their encryption domain,
// because names can be reused and swapped. Only a Verifier with Keys needs keys.
//
// Invariants (index.go has two more):
//
//	I1. No object that a part needs is ever replaced. A Writer and Prune store new objects under new names.
//	I2. A chain needs no object that is older than its full part, so that locks and expiry by age cover it whole.
//	I3. A chain whose objects exist can be restored. The marks of Prune and Forget only explain what is missing.
//	I4. A Catalog takes a few bytes for each part. Load reads the parts of one tenant when they are needed.
//	I5. A detached full part counts only once it is finished, and so do the parts that await it. Prune keeps them meanwhile.
//	    Their replacements, redactions and erasures count at once (catalog_waiting.go).
package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

const (
	// objectBytes is the size at which a data object ends, and objectBytesMax the most that a reader accepts.
	objectBytes    = 16 << 20
	objectBytesMax = 64 << 20
	// requestsMax bounds the concurrent requests for small objects.
	requestsMax = 8
)

// Archive is the backups in one store. Safe for concurrent use.
type Archive struct {
	store store.Store
	fulls fullsCache
	// unreadable has the segmentID of each segment that could not be read, until it is stored again.
	unreadable sync.Map
}

// New returns the archive in a store, which may be empty.
func New(s store.Store) *Archive { return &Archive{store: s} }

// String returns the destination, as a command takes it.
func (a *Archive) String() string { return a.store.String() }

// Place returns the destination together with its server, because the name of a bucket is unique only there.
func (a *Archive) Place() string {
	if server := a.store.Server(); server != "" {
		return a.String() + " at " + server
	}
	return a.String()
}

// HasRun reports whether the run with a timestamp is in the archive, or was until Prune deleted it.
func (a *Archive) HasRun(ctx context.Context, to proto.Timestamp) (bool, error) {
	if found, err := a.store.Has(ctx, folder{to: to}.manifest()); found || err != nil {
		return found, err
	}
	marks, _, err := a.readPruneMarks(ctx)
	for _, floor := range marks.floors {
		if floor > to {
			return true, nil
		}
	}
	return false, err
}

// unusable reports whether err is about the content of the archive, and not about the access to it.
func unusable(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, store.ErrMissing) || errors.Is(err, store.ErrShort) || errors.Is(err, store.ErrArchived)
}

// denied reports whether the store answers, but refuses a read or a list.
func denied(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, store.ErrDenied)
}

// get returns the body of an object with a header.
func (a *Archive) get(ctx context.Context, name string) ([]byte, error) {
	content, err := a.store.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	body, err := checkHeader(content)
	return body, a.wrap(name, err)
}

func (a *Archive) wrap(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("read %s/%s: %w", a, name, err)
}

// Frame returns a sealed frame of a part that is not detached, after it has checked its sum. Errors name the object.
func (a *Archive) Frame(ctx context.Context, p *Part, ref FrameRef) ([]byte, error) {
	name := p.Run.folder().object(ref.Object)
	sealed, err := a.store.GetRange(ctx, name, ref.Offset, ref.Length)
	if err != nil {
		return nil, err
	}
	if sum := sha256.Sum256(sealed); !bytes.Equal(sum[:], ref.Sum) {
		return nil, a.wrap(name, fmt.Errorf("%w: the checksum of the frame at offset %d does not match", ErrDamaged, ref.Offset))
	}
	return sealed, nil
}
