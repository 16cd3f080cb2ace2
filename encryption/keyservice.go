package encryption

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// KeyState says whether a root key of a key service can be used.
type KeyState int

// The states of a root key.
const (
	KeyOK       KeyState = iota + 1
	KeyDisabled          // the service denies its use
	KeyMissing           // the service does not have it
)

// KeyService wraps KEKs with root keys that never leave the service. Every error matches ErrUnreachable, ErrDenied or
// ErrBadBlob, or is a context error.
//
// The parameter ref names a root key of the service; empty means the default. A service may keep several versions of a
// root key. In a Keyfile, each root key has only one version, which is named by the key's id.
//
// The parameter ec is the encryption context: name-value pairs that are authenticated with the wrapped key. Unwrap
// succeeds only with the same pairs that were passed to Wrap.
type KeyService interface {
	// Name returns the name of the service, such as "keyfile". It is stored with each KEK that the service has wrapped.
	Name() string
	// Status returns the state of a root key and the version that Wrap would use.
	Status(ctx context.Context, ref string) (KeyState, string, error)
	// Wrap encrypts plain with the newest version of the root key. It returns the ciphertext and that version.
	Wrap(
		ctx context.Context, ref string, plain []byte, ec map[string]string,
	) (blob []byte, version string, err error)
	// Unwrap is the inverse of Wrap. It tries the version w.Version first, and may then try others.
	Unwrap(ctx context.Context, ref string, w Wrapped, ec map[string]string) ([]byte, error)
}

// Wrapped is a result of KeyService.Wrap.
type Wrapped struct {
	Version string // the version of the root key; for a Keyfile, the root key's id
	Blob    []byte // the encrypted key
}

// wrapInfo is the HKDF info string for wrapping a KEK with a root key.
const wrapInfo = "vipkv/keyfile/wrap/v1"

// Name implements KeyService.
func (k *Keyfile) Name() string { return KeyfileService }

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
	blob, err := wrapKey(root.key, wrapInfo, contextAAD(ec), plain)
	if err != nil {
		return nil, "", fmt.Errorf("wrap with key %q of the keyfile: %w", root.id, err)
	}
	return blob, root.id, nil
}

// Unwrap implements KeyService. It tries the root key w.Version first, and then all other root keys.
func (k *Keyfile) Unwrap(
	_ context.Context, _ string, w Wrapped, ec map[string]string,
) ([]byte, error) {
	aad := contextAAD(ec)
	roots := slices.Clone(k.roots)
	if i := slices.IndexFunc(roots, func(r rootKey) bool { return r.id == w.Version }); i > 0 {
		roots[0], roots[i] = roots[i], roots[0]
	}
	for _, root := range roots {
		if plain, err := unwrapKey(root.key, wrapInfo, aad, w.Blob); err == nil {
			return plain, nil
		}
	}
	if k.root(w.Version) == nil {
		return nil, fmt.Errorf("%w: it was wrapped by root key %q, which is not in the keyfile; "+
			"restore that root key", ErrBadBlob, w.Version)
	}
	return nil, fmt.Errorf("%w with key %q of the keyfile", ErrBadBlob, w.Version)
}

// contextAAD encodes the encryption context as associated data: a fixed label, number of pairs, and the pairs sorted by
// name.
func contextAAD(ec map[string]string) []byte {
	aad := appendField(nil, "VIPKVWRAP1")
	aad = binary.BigEndian.AppendUint32(aad, uint32(len(ec)))
	for _, name := range slices.Sorted(maps.Keys(ec)) {
		aad = appendField(appendField(aad, name), ec[name])
	}
	return aad
}

// wrapKey encrypts the key plain. The wrapping key is derived from secret and info with HKDF. The result is a 12-byte
// nonce, the ciphertext and a 16-byte tag.
func wrapKey(secret []byte, info string, aad, plain []byte) ([]byte, error) {
	aead, err := deriveAEAD(secret, nil, info)
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, nil, plain, aad), nil
}

// unwrapKey is the inverse of wrapKey.
func unwrapKey(secret []byte, info string, aad, sealed []byte) ([]byte, error) {
	aead, err := deriveAEAD(secret, nil, info)
	if err != nil {
		return nil, err
	}
	if len(sealed) < aead.Overhead() {
		return nil, errors.New("the wrapped key is too short")
	}
	return aead.Open(nil, nil, sealed, aad)
}
