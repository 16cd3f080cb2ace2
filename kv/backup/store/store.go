// Package store keeps the objects of backups in a directory or in an S3 bucket.
package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// The errors of a Store that callers act on. Each is wrapped with the object's name.
var (
	ErrMissing = errors.New("the object is missing")
	ErrShort   = errors.New("the object is too short")
	ErrFull    = errors.New("the destination is full")
)

// Store is a flat set of objects. Their names are paths with slashes. Safe for concurrent use.
type Store interface {
	// Put stores an object durably. Readers see all of it or the previous state.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns a whole object.
	Get(ctx context.Context, name string) ([]byte, error)
	// GetRange returns length bytes of an object. length must be positive.
	GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List returns all objects, in no particular order.
	List(ctx context.Context) ([]Object, error)
	// Delete removes an object with all its versions. It succeeds if there is none.
	Delete(ctx context.Context, name string) error
	// String returns the destination in a canonical form, without secrets.
	String() string
}

// Object is an entry of a list.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time
}

// Options say how to reach an S3 server.
type Options struct {
	Endpoint string // a URL such as https://s3.eu-central-1.amazonaws.com; required
	Region   string // empty: ask the server

	AccessKey, SecretKey, SessionToken string
	// InstanceCredentials takes the credentials from the cloud's metadata service instead.
	InstanceCredentials bool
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
