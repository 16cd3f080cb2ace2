package encryption

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// KeyState says whether a key service would use a root key.
type KeyState int

// The states of a root key.
const (
	KeyOK       KeyState = iota + 1
	KeyDisabled          // the service denies its use
	KeyMissing           // the service does not have it
)

// KeyService wraps KEKs with root keys that never leave the service. Every error matches ErrUnreachable, ErrDenied or
// ErrBadBlob, or is a context error. A wrapped key is bound to its encryption context ec: Unwrap needs the same one.
// ref names a root key of the service; empty means the default.
type KeyService interface {
	// Name returns the value for WrappedKek.service, such as "keyfile".
	Name() string
	// Status returns the state of a root key and the version that Wrap would use.
	Status(ctx context.Context, ref string) (KeyState, string, error)
	// Wrap encrypts plain with the newest version of the root key, and returns that version.
	Wrap(
		ctx context.Context, ref string, plain []byte, ec map[string]string,
	) (blob []byte, version string, err error)
	// Unwrap is the inverse of Wrap. It tries w.Version first.
	Unwrap(ctx context.Context, ref string, w Wrapped, ec map[string]string) ([]byte, error)
}

// Wrapped is a result of KeyService.Wrap.
type Wrapped struct {
	Version string
	Blob    []byte
}

const wrapInfo = "vipkv/keyfile/wrap/v1"

// Name implements KeyService.
func (k *Keyfile) Name() string { return "keyfile" }

// Status implements KeyService. ref is the id of a root key; empty means the active one.
func (k *Keyfile) Status(_ context.Context, ref string) (KeyState, string, error) {
	root := k.root(ref)
	if root == nil {
		return KeyMissing, "", nil
	}
	return KeyOK, root.id, nil
}

// Wrap implements KeyService.
func (k *Keyfile) Wrap(
	_ context.Context, ref string, plain []byte, ec map[string]string,
) ([]byte, string, error) {
	root := k.root(ref)
	if root == nil {
		return nil, "", fmt.Errorf("%w: the keyfile has no key %q", ErrDenied, ref)
	}
	blob, err := sealBox(root.key, wrapInfo, contextAAD(ec), plain)
	if err != nil {
		return nil, "", fmt.Errorf("wrap with key %q of the keyfile: %w", root.id, err)
	}
	return blob, root.id, nil
}

// Unwrap implements KeyService. If the named version does not open the blob, it tries all others.
func (k *Keyfile) Unwrap(
	_ context.Context, _ string, w Wrapped, ec map[string]string,
) ([]byte, error) {
	aad := contextAAD(ec)
	roots := slices.Clone(k.roots)
	slices.SortStableFunc(roots, func(a, b rootKey) int {
		return trueFirst(a.id == w.Version) - trueFirst(b.id == w.Version)
	})
	for _, root := range roots {
		if plain, err := openBox(root.key, wrapInfo, aad, w.Blob); err == nil {
			return plain, nil
		}
	}
	if k.root(w.Version) == nil {
		return nil, fmt.Errorf("%w: it was wrapped by root key %q, which is not in the keyfile; "+
			"restore that root key", ErrBadBlob, w.Version)
	}
	return nil, fmt.Errorf("%w with key %q of the keyfile", ErrBadBlob, w.Version)
}

func trueFirst(first bool) int {
	if first {
		return 0
	}
	return 1
}

// contextAAD encodes the encryption context: label, number of pairs, and the pairs sorted by name.
func contextAAD(ec map[string]string) []byte {
	aad := appendField(nil, "VIPKVWRAP1")
	aad = binary.BigEndian.AppendUint32(aad, uint32(len(ec)))
	for _, name := range slices.Sorted(maps.Keys(ec)) {
		aad = appendField(appendField(aad, name), ec[name])
	}
	return aad
}

// sealBox encrypts one key with another. The result is a 12-byte nonce, the ciphertext and a 16-byte tag.
func sealBox(secret []byte, info string, aad, plain []byte) ([]byte, error) {
	aead, err := deriveAEAD(secret, nil, info)
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, nil, plain, aad), nil
}

func openBox(secret []byte, info string, aad, sealed []byte) ([]byte, error) {
	aead, err := deriveAEAD(secret, nil, info)
	if err != nil {
		return nil, err
	}
	if len(sealed) < aead.Overhead() {
		return nil, errors.New("too short")
	}
	return aead.Open(nil, nil, sealed, aad)
}
