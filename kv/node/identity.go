package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// ErrWrongKeyfile means that the keyfile lacks a root key that the cluster uses. Nothing was changed.
var ErrWrongKeyfile = errors.New("the keyfile lacks a root key that the cluster uses")

// fingerprintRecord names the local record that holds the fingerprint of the active root key.
const fingerprintRecord = "keyfile"

// checkKeyfile checks that the keyfile has the root key that was active when this store was last in use.
func checkKeyfile(e engine.Engine, k *encryption.Keyfile) error {
	_, err := lastRootKey(e, k)
	return err
}

// lastRootKey returns the root key that was active when this store was last in use, or ErrWrongKeyfile.
func lastRootKey(e engine.Engine, k *encryption.Keyfile) (encryption.RootKey, error) {
	got, err := e.Get(keys.Store(fingerprintRecord))
	if err != nil {
		return encryption.RootKey{}, fmt.Errorf("read the root key's fingerprint: %w", err)
	}
	for _, key := range k.RootKeys() {
		if key.Fingerprint == string(got) {
			return key, nil
		}
	}
	return encryption.RootKey{}, requireRootKey(k, string(got))
}

// requireRootKey returns ErrWrongKeyfile if the keyfile lacks the root key with this fingerprint.
func requireRootKey(k *encryption.Keyfile, fingerprint string) error {
	if k.Has(fingerprint) {
		return nil
	}
	var has []string
	for _, key := range k.RootKeys() {
		has = append(has, fmt.Sprintf("%s (%s)", key.ID, key.Fingerprint))
	}
	return fmt.Errorf("%w: the missing key has the fingerprint %s; the keyfile has %s",
		ErrWrongKeyfile, fingerprint, strings.Join(has, ", "))
}

// writeIdentity writes the member's ids and the format to the store, together with the fingerprint of the active root key.
func writeIdentity(e engine.Engine, k *encryption.Keyfile, m authority.Member, format version.Version) error {
	if err := writeRecord(e, fingerprintRecord, []byte(k.Active().Fingerprint)); err != nil {
		return err
	}
	return engine.WriteIdentity(e,
		engine.Identity{ClusterID: m.Cluster, StoreID: m.Store, NodeID: m.Node, FormatVersion: uint32(format)})
}

// bootRecord names the local record that counts how often the store has been started.
const bootRecord = "boot"

// incrementBootCount durably increments the store's count of starts, and returns the new count.
func incrementBootCount(e engine.Engine) (uint64, error) {
	boot, err := readNumber(e, bootRecord)
	if err != nil {
		return 0, err
	}
	return boot + 1, writeNumber(e, bootRecord, boot+1)
}

// readNumber reads a number from the store's local records, or 0 if it is missing.
func readNumber(e engine.Engine, name string) (uint64, error) {
	v, err := e.Get(keys.Store(name))
	if errors.Is(err, storage.ErrNotFound) {
		return 0, nil
	}
	if err == nil && len(v) != 8 {
		err = fmt.Errorf("%w: it has %d bytes", engine.ErrCorrupt, len(v))
	}
	if err != nil {
		return 0, fmt.Errorf("read the store's record %q: %w", name, err)
	}
	return binary.BigEndian.Uint64(v), nil
}

// writeNumber writes a number to the store's local records, durably.
func writeNumber(e engine.Engine, name string, n uint64) error {
	return writeRecord(e, name, binary.BigEndian.AppendUint64(nil, n))
}

// writeRecord writes one of the store's local records, durably.
func writeRecord(e engine.Engine, name string, value []byte) error {
	var b storage.Batch
	b.Set(keys.Store(name), value)
	if err := e.Commit(&b, true); err != nil {
		return fmt.Errorf("write the store's record %q: %w", name, err)
	}
	return nil
}
