package encryption

import (
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ErrIntegrity matches every *IntegrityError.
var ErrIntegrity = errors.New("the envelope does not authenticate")

// ErrClosed is returned by a closed Domain or Keyring. The returned error is also a *rpcerr.KeyUnavailableError.
var ErrClosed = errors.New("the key domain is closed")

// The classes of errors of a KeyService. Every error that a KeyService returns matches one of them, or is a context
// error.
var (
	// ErrUnreachable: the service did not answer. Cached keys stay in use for a bounded time.
	ErrUnreachable = errors.New("the key service cannot be reached")
	// ErrDenied: the service refuses to use the key. Cached keys are dropped.
	ErrDenied = errors.New("the key service denies the use of the key")
	// ErrBadBlob: none of the service's root keys can unwrap the given key.
	ErrBadBlob = errors.New("the wrapped key does not open")
)

// IntegrityError means that an envelope was changed, or was sealed for another domain or with another Meta. It matches
// ErrIntegrity and *rpcerr.IntegrityError. Callers must report it and must not retry, unless UnknownDEK is true.
type IntegrityError struct {
	Domain uint64
	DEK    uint32 // the id in the header; 0 without a valid header
	// UnknownDEK means that the domain has no DEK with that id. Another node may have made it since the keys were
	// loaded: call Keyring.Reload once, then try again.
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

func keyUnavailable(reason string, revoked bool) error {
	return &rpcerr.KeyUnavailableError{
		KeyUnavailable: &vipkvpb.KeyUnavailable{Reason: reason, Revoked: revoked},
	}
}
