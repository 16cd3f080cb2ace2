package encryption

import (
	"bytes"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/vipkv/vipkv/proto/input"
)

const keyfileVersion = 1

// Keyfile holds the cluster's root keys. It is the KeyService of small installations, and the cluster's own secrets
// are derived from it. Immutable; safe for concurrent use.
type Keyfile struct {
	roots []rootKey // in the order of the file
	// active is the id of the root key that a new cluster starts with. A running cluster keeps its own record of the
	// active root key, which may differ from this field.
	active string
	pepper []byte // see Pepper; if nil, the pepper is derived from the first root key
}

// rootKey is a root key with its secret bytes.
type rootKey struct {
	id     string
	number uint32 // 2 for the id k2
	key    []byte
}

// RootKey identifies a root key without revealing its bytes.
type RootKey struct {
	ID          string // k1, k2, ...
	Fingerprint string // 16 hexadecimal digits
}

// keyfileJSON is the format of the keyfile on disk.
type keyfileJSON struct {
	Version int              `json:"version"`
	Keys    []keyfileKeyJSON `json:"keys"`
	Active  string           `json:"active"`
	// Pepper is the key for hashing credentials (see Keyfile.Pepper). A new file omits it, because it is derived from
	// the first root key. RemoveRootKey stores the pepper here, so that the pepper survives the removal of that root
	// key.
	Pepper []byte `json:"pepper,omitempty"`
}

type keyfileKeyJSON struct {
	ID  string `json:"id"`
	Key string `json:"key"`
}

// CreateKeyfile creates a file with one new root key, readable only by its owner, and makes it durable. If the file
// exists, CreateKeyfile leaves it unchanged and returns an error that matches os.ErrExist.
func CreateKeyfile(path string) (err error) {
	content, err := NewKeyfileContent()
	if err != nil {
		return fmt.Errorf("create keyfile: %w", err)
	}
	defer clear(content)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("create keyfile %s: the file exists and was not changed: %w",
			path, os.ErrExist)
	}
	if err != nil {
		return fmt.Errorf("create keyfile: %w", err)
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("create keyfile %s: %w", path, errors.Join(err, os.Remove(path)))
		}
	}()
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

// NewKeyfileContent returns the content of a keyfile with one new root key, for a caller that stores it elsewhere.
func NewKeyfileContent() ([]byte, error) {
	first := newRootKey(1)
	return encodeKeyfile(keyfileJSON{Keys: []keyfileKeyJSON{first}, Active: first.ID})
}

// NewKeyfile returns a new keyfile that exists only in memory, for data that is not stored either.
func NewKeyfile() (*Keyfile, error) {
	content, err := NewKeyfileContent()
	if err != nil {
		return nil, err
	}
	defer clear(content)
	return parseKeyfile(content)
}

func newRootKey(number uint32) keyfileKeyJSON {
	key := make([]byte, KeyLength)
	rand.Read(key)
	defer clear(key)
	return keyfileKeyJSON{ID: keyID(number), Key: base64.StdEncoding.EncodeToString(key)}
}

func encodeKeyfile(file keyfileJSON) ([]byte, error) {
	file.Version = keyfileVersion
	content, err := json.MarshalIndent(file, "", "  ")
	return append(content, '\n'), err
}

// AddRootKey adds a new root key to a keyfile and keeps the old ones. The new key can be activated once the keyfiles of
// all nodes have it. Its number is one more than the highest in the file, so the id of a removed key may be used again.
// The process must run as the owner of the file.
func AddRootKey(path string) (RootKey, error) {
	k, err := editKeyfile(path, func(file *keyfileJSON, k *Keyfile) error {
		last := uint32(0)
		for _, root := range k.roots {
			last = max(last, root.number)
		}
		file.Keys = append(file.Keys, newRootKey(last+1))
		return nil
	})
	if err != nil {
		return RootKey{}, err
	}
	keys := k.RootKeys()
	return keys[len(keys)-1], nil
}

// RemoveRootKey removes a root key from a keyfile. Data that is still encrypted under this key becomes unreadable,
// unless a copy of the key exists.
func RemoveRootKey(path, id string) error {
	_, err := editKeyfile(path, func(file *keyfileJSON, k *Keyfile) error {
		if k.root(id) == nil || id == "" {
			return fmt.Errorf("it has no key %q", id)
		}
		if len(k.roots) == 1 {
			return fmt.Errorf("cannot remove %s: it is the only key", id)
		}
		file.Pepper = k.Pepper()
		file.Keys = slices.DeleteFunc(file.Keys, func(e keyfileKeyJSON) bool { return e.ID == id })
		if file.Active == id {
			file.Active = file.Keys[len(file.Keys)-1].ID
		}
		return nil
	})
	return err
}

// editKeyfile changes a keyfile and returns its new content. The function edit gets the old content twice: as a
// keyfileJSON to modify, and as a Keyfile to read. A crash leaves either the old file or the new one.
func editKeyfile(path string, edit func(*keyfileJSON, *Keyfile) error) (*Keyfile, error) {
	fail := func(err error) (*Keyfile, error) {
		return nil, fmt.Errorf("keyfile %s: %w", path, err)
	}
	content, err := ReadPrivate(path)
	if err != nil {
		return fail(err)
	}
	defer clear(content)
	k, err := parseKeyfile(content)
	if err != nil {
		return fail(err)
	}
	var file keyfileJSON
	if err := input.DecodeJSON(content, &file); err != nil {
		return fail(err)
	}
	if err := edit(&file, k); err != nil {
		return fail(err)
	}
	edited, err := encodeKeyfile(file)
	if err != nil {
		return fail(err)
	}
	defer clear(edited)
	if k, err = parseKeyfile(edited); err != nil {
		return fail(err)
	}
	if err := rewritePrivate(path, edited); err != nil {
		return fail(err)
	}
	return k, nil
}

// LoadKeyfile reads and checks a keyfile. The file must meet the conditions of ReadPrivate. Where possible, errors tell
// the operator how to fix the file.
func LoadKeyfile(path string) (*Keyfile, error) {
	content, err := ReadPrivate(path)
	if errors.Is(err, os.ErrNotExist) {
		err = fmt.Errorf("%w; make one with `vipkv keyfile create`, or copy it from the cluster's "+
			"other nodes", err)
	}
	if err != nil {
		return nil, fmt.Errorf("keyfile %s: %w", path, err)
	}
	defer clear(content)
	k, err := parseKeyfile(content)
	if err != nil {
		return nil, fmt.Errorf("keyfile %s: %w", path, err)
	}
	return k, nil
}

func parseKeyfile(content []byte) (*Keyfile, error) {
	var file keyfileJSON
	if err := input.DecodeJSON(content, &file); err != nil {
		return nil, fmt.Errorf("it is not a keyfile: %w", err)
	}
	if file.Version != keyfileVersion {
		return nil, fmt.Errorf("version is %d; this program reads version %d",
			file.Version, keyfileVersion)
	}
	if len(file.Keys) == 0 {
		return nil, errors.New("it has no keys; restore it from its backup")
	}
	k := &Keyfile{active: file.Active, pepper: file.Pepper}
	if n := len(k.pepper); n != 0 && n != KeyLength {
		return nil, fmt.Errorf("the pepper has %d bytes; it must have %d", n, KeyLength)
	}
	for i, entry := range file.Keys {
		if err := k.add(entry); err != nil {
			return nil, fmt.Errorf("keys[%d]: %w", i, err)
		}
	}
	if file.Active == "" || k.root(file.Active) == nil {
		return nil, fmt.Errorf("active is %q; it must be the id of one of the keys", file.Active)
	}
	return k, nil
}

func (k *Keyfile) add(entry keyfileKeyJSON) error {
	number, err := keyNumber(entry.ID)
	if err != nil {
		return err
	}
	key, err := base64.StdEncoding.Strict().DecodeString(entry.Key)
	if err != nil {
		return fmt.Errorf("the key of %q is not base64; restore it from its backup", entry.ID)
	}
	if len(key) != KeyLength {
		return fmt.Errorf("the key of %q has %d bytes; it must have %d", entry.ID, len(key), KeyLength)
	}
	if bytes.Count(key, key[:1]) == KeyLength {
		return fmt.Errorf("the key of %q is one byte repeated; use %d random bytes", entry.ID, KeyLength)
	}
	for _, other := range k.roots {
		if other.id == entry.ID {
			return fmt.Errorf("the id %q appears twice; remove the wrong entry", entry.ID)
		}
		if bytes.Equal(other.key, key) {
			return fmt.Errorf("%q and %q are the same key; a new id needs new random bytes",
				other.id, entry.ID)
		}
	}
	k.roots = append(k.roots, rootKey{id: entry.ID, number: number, key: key})
	return nil
}

// keyID and keyNumber convert between the number and the id of a root key. The number is also the id of the system
// domain's DEK that is derived from the root key.
func keyID(number uint32) string { return fmt.Sprintf("k%d", number) }

func keyNumber(id string) (uint32, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(id, "k"), 10, 32)
	if err != nil || n == 0 || id != keyID(uint32(n)) {
		return 0, fmt.Errorf("the id %q must be k and a number, such as k2", id)
	}
	return uint32(n), nil
}

// root returns the root key with the id, or nil. An empty id means k.active.
func (k *Keyfile) root(id string) *rootKey {
	if id == "" {
		id = k.active
	}
	for i := range k.roots {
		if k.roots[i].id == id {
			return &k.roots[i]
		}
	}
	return nil
}

// Pepper returns the key for hashing credentials, KeyLength bytes long. The cluster stores only a keyed hash of each
// credential's secret. The pepper stays the same when root keys are replaced, because a change would invalidate all
// credentials. The pepper cannot decrypt any stored value.
func (k *Keyfile) Pepper() []byte {
	if len(k.pepper) > 0 {
		return bytes.Clone(k.pepper)
	}
	return k.derive(0, "vipkv/keyfile/api-key-pepper/v1")
}

// JoinSecrets returns the keys that sign join tokens, KeyLength bytes each. A new node presents such a token to join
// the cluster. There is one key per root key; the first is derived from the root key that Active returns. A token is
// valid if any of the keys has signed it.
func (k *Keyfile) JoinSecrets() [][]byte { return k.deriveAll("vipkv/keyfile/join-token/v1") }

// PeerSecrets returns the secrets with which nodes prove to each other that they have the keyfile, KeyLength bytes
// each. A node needs this proof besides its certificate. There is one secret per root key. Two nodes need only one
// secret in common, so nodes still accept each other while a new root key is being distributed.
func (k *Keyfile) PeerSecrets() [][]byte { return k.deriveAll("vipkv/keyfile/peer-secret/v1") }

// deriveAll derives a secret from each root key. The secret derived from k.active comes first.
func (k *Keyfile) deriveAll(info string) (out [][]byte) {
	for i := range k.roots {
		secret := k.derive(i, info)
		if k.roots[i].id == k.active {
			out = slices.Insert(out, 0, secret)
		} else {
			out = append(out, secret)
		}
	}
	return out
}

// RootKeys returns the ids and fingerprints of the root keys, in the order of the file.
func (k *Keyfile) RootKeys() []RootKey {
	out := make([]RootKey, len(k.roots))
	for i, root := range k.roots {
		sum := k.derive(i, "vipkv/keyfile/fingerprint/v1")[:8]
		out[i] = RootKey{ID: root.id, Fingerprint: hex.EncodeToString(sum)}
	}
	return out
}

// Active returns the root key that the file marks as active. A new cluster starts with this key, but may have activated
// another one since.
func (k *Keyfile) Active() RootKey {
	keys := k.RootKeys()
	return keys[slices.IndexFunc(keys, func(r RootKey) bool { return r.ID == k.active })]
}

// Has reports whether the keyfile has a root key with the fingerprint.
func (k *Keyfile) Has(fingerprint string) bool {
	return slices.ContainsFunc(k.RootKeys(), func(r RootKey) bool {
		return r.Fingerprint == fingerprint
	})
}

// derive derives a secret from k.roots[i]. The HKDF info string names the purpose of the secret.
func (k *Keyfile) derive(i int, info string) []byte {
	key, err := hkdf.Key(sha256.New, k.roots[i].key, nil, info, KeyLength)
	if err != nil {
		panic(fmt.Sprintf("invariant: HKDF-SHA256 failed to derive %d bytes: %v", KeyLength, err))
	}
	return key
}

// CheckSecretPlace returns an error if path, a file or directory of secrets, is inside dataDir. Every copy of the data
// would then contain the secrets. Neither path has to exist yet. label describes path in error messages.
func CheckSecretPlace(label, path, dataDir string) error {
	file, err := realPath(path)
	if err != nil {
		return fmt.Errorf("%s %s: %w", label, path, err)
	}
	dir, err := realPath(dataDir)
	if err != nil {
		return fmt.Errorf("data directory %s: %w", dataDir, err)
	}
	rel, err := filepath.Rel(dir, file)
	if err != nil {
		return fmt.Errorf("%s %s: %w", label, path, err)
	}
	if rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator)) {
		return fmt.Errorf("%s %s lies in the data directory %s; keep it elsewhere, so that a copy "+
			"of the data does not hold its keys", label, path, dataDir)
	}
	return nil
}

// realPath resolves the symbolic links in the existing part of the path.
func realPath(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	for rest := ""; ; {
		resolved, err := filepath.EvalSymlinks(path)
		if err == nil {
			return filepath.Join(resolved, rest), nil
		}
		parent := filepath.Dir(path)
		if !errors.Is(err, os.ErrNotExist) || parent == path {
			return "", err
		}
		rest = filepath.Join(filepath.Base(path), rest)
		path = parent
	}
}
