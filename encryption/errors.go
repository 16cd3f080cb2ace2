package encryption

import (
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ErrIntegrity matches every *IntegrityError.
var ErrIntegrity = errors.New("the envelope failed authentication")

// ErrClosed is returned by a closed Domain or Keyring. The returned error is also a *rpcerr.KeyUnavailableError.
var ErrClosed = errors.New("the key domain is closed")

// The classes of errors of a KeyService. Every error that a KeyService returns matches one of them, or is a context
// error.
var (
	// ErrUnreachable: the service did not answer. Cached keys stay in use for a bounded time.
	ErrUnreachable = errors.New("the key service cannot be reached")
	// ErrDenied: the service refuses to use the key. Cached keys are dropped.
	ErrDenied = errors.New("the key service denies the use of the key")
	// ErrBadBlob: a wrapped key (a blob) cannot be unwrapped, for example because none of the service's root keys fits.
	ErrBadBlob = errors.New("the wrapped key cannot be unwrapped")
)

// errWrongKey is part of an ErrBadBlob if an external service has tried its key and failed. Then the key that wrapped the
// KEK may be gone, so cached keys are dropped: a value that they sealed could never be opened after a restart.
var errWrongKey = errors.New("the key service's key does not fit")

// IntegrityError means that an envelope was changed, or was sealed for another domain or with another Meta. It matches
// ErrIntegrity and *rpcerr.IntegrityError. Callers must report it and must not retry.
type IntegrityError struct {
	Domain uint64
	DEK    uint32 // the DEK id in the header; 0 if the header is invalid
	// UnknownDEK means that the domain has no DEK with that id.
	UnknownDEK bool
	Reason     string // constant text; never contains bytes of the value
}

func (e *IntegrityError) Error() string {
	return fmt.Sprintf("envelope of domain %016x, data key %d: %s", e.Domain, e.DEK, e.Reason)
}

// Unwrap makes the error match both ErrIntegrity and *rpcerr.IntegrityError, which is the form sent to clients.
func (e *IntegrityError) Unwrap() []error {
	return []error{ErrIntegrity, rpcerr.Integrity(e.Reason)}
}

func closedError() error {
	return fmt.Errorf("%w: %w", ErrClosed, keyUnavailable("it was unloaded; try again", false))
}

// keyUnavailable returns the error for clients. Its message is "the tenant's key is not available: " followed by
// reason. revoked means that a retry does not help.
func keyUnavailable(reason string, revoked bool) error {
	return &rpcerr.KeyUnavailableError{
		KeyUnavailable: &vipkvpb.KeyUnavailable{Reason: reason, Revoked: revoked},
	}
}
