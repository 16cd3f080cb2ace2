package node

import (
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// ErrPrerelease means that a development version from before the first release, such as commit bea3461, wrote the data
// directory. Nothing was changed.
var ErrPrerelease = errors.New("it was written by a development version from before the first release: " +
	"its marker says format 1, but its values, streams and transactions have another layout")

// checkStoreReleased returns ErrPrerelease for the store of a development version. It writes nothing.
//
// Such a store has counted its starts, but has no generation. Every release writes the generation first (see identify).
// A store that cannot be read passes the check, because engine.OpenPebble either recovers it or names the damage.
func checkStoreReleased(fs engine.FS, dir string) error {
	if exists, err := engine.IsStore(fs, dir); err != nil || !exists {
		return err
	}
	found, err := engine.PeekKeys(fs, dir, keys.Store(bootRecord), keys.Store(generationRecord))
	if err == nil && found[0] && !found[1] {
		return ErrPrerelease
	}
	return nil
}

// CheckReleased returns an error that matches ErrPrerelease if a node's data directory is that of a development version.
// It writes nothing.
//
// Development versions had no identity directory. The store of a node with a member's identity is therefore not read,
// which would double the time of its recovery. Such a node never serves the store of another cluster (see
// situation.next).
func CheckReleased(fs engine.FS, dataDir string, identityDir identity.Dir) error {
	if member, err := identityDir.Member(); err != nil || member != nil {
		return err
	}
	if err := checkStoreReleased(fs, dataDir); err != nil {
		return fmt.Errorf("data directory %s: %w", dataDir, err)
	}
	return nil
}
