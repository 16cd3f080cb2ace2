// Package store keeps the objects of backups in a directory or in an S3 bucket.
package store

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"
)

// The errors of a Store that callers act on. Each is wrapped with the object's name.
var (
	ErrMissing = errors.New("the object is missing")
	ErrShort   = errors.New("the object is too short")
	ErrFull    = errors.New("the destination is full")
	// ErrRefused means that an object lock, a policy or a file's permissions forbid a write or a deletion.
	ErrRefused = errors.New("a lock or a missing permission forbids it")
	// ErrDenied means that an S3 server refuses a read or a list, as for a policy or another KMS key.
	ErrDenied = errors.New("the server refuses it")
	// ErrArchived means that an object exists, but cannot be read now.
	ErrArchived = errors.New("a lifecycle rule has moved it to an archive class, from which it must be brought back")
)

// getBytesMax limits what Get reads into memory. Only the manifest of many terabytes comes near it.
const getBytesMax = 2 << 30

// Store is a flat set of objects. Their names are paths with slashes. Safe for concurrent use.
type Store interface {
	// Put stores an object durably. Readers see all of it or the previous state. A process that is killed meanwhile may
	// leave a temporary object in the same folder, whose name is a dot, the object's own name and a suffix.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns a whole object, of up to 2 GiB.
	Get(ctx context.Context, name string) ([]byte, error)
	// GetRange returns length bytes of an object. length must be positive.
	GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// Has reports whether an object exists.
	Has(ctx context.Context, name string) (bool, error)
	// List yields the objects whose names begin with prefix, in no particular order, and ends with the first error. It
	// passes over the folders below the prefix's own, except those for whose name enter returns true. enter may be nil.
	List(ctx context.Context, prefix string, enter func(folder string) bool) iter.Seq2[Object, error]
	// ListFrom is List for a whole folder, but only of the objects whose names sort after folder+start. start has no slash.
	ListFrom(ctx context.Context, folder, start string, enter func(folder string) bool) iter.Seq2[Object, error]
	// Delete removes an object with all its versions. It succeeds if there is none.
	Delete(ctx context.Context, name string) error
	// Purge removes all objects of one folder whose names begin with prefix. That includes their temporary objects, and
	// old versions that List does not show.
	Purge(ctx context.Context, prefix string) error
	// String returns the destination in a canonical form, without secrets.
	String() string
	// Server returns the host and port of an S3 server, or "" for a directory.
	Server() string
}

// Object is an entry of a list.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time
}

// The values of Options.Addressing.
const (
	AddressAuto    = "auto"    // as the server's provider requires; otherwise by path
	AddressPath    = "path"    // https://SERVER/BUCKET
	AddressVirtual = "virtual" // https://BUCKET.SERVER
)

// Options say how to reach an S3 server.
type Options struct {
	Endpoint   string // a URL such as https://s3.eu-central-1.amazonaws.com; required
	Region     string // empty: ask the server
	Addressing string // empty: AddressAuto
	CAFile     string // certificates in PEM format that are trusted besides the system's

	AccessKey, SecretKey, SessionToken string
	// InstanceCredentials takes the credentials from Amazon's metadata service or web identity instead.
	InstanceCredentials bool

	// Retry is how long a request is repeated while the server is unavailable. Until the server has answered once, the
	// limit is a few seconds, so that a wrong endpoint is reported promptly.
	Retry time.Duration
	// OnRetry, if not nil, is called when a request is repeated for the first time. Calls may be concurrent.
	OnRetry func(cause error)
	// Stall is how long a request may transfer nothing before it counts as failed; 0: one minute.
	Stall time.Duration
}

// Open returns the store for "dir:PATH" or "s3://BUCKET/PREFIX". It makes no request and creates nothing.
func Open(_ context.Context, destination string, o Options) (Store, error) {
	if path, ok := strings.CutPrefix(destination, "dir:"); ok && path != "" {
		return openDir(path)
	}
	if rest, ok := strings.CutPrefix(destination, "s3://"); ok {
		return openS3(rest, o)
	}
	return nil, fmt.Errorf("the destination %q is neither dir:PATH nor s3://BUCKET/PREFIX", destination)
}
