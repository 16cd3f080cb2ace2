package node

import (
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// ErrPrerelease means that a development version from before the first release, such as commit bea3461, wrote the data
// directory. Nothing was changed.
var ErrPrerelease = errors.New("it was written by a development version from before the first release: " +
	"its marker says format 1, but its values, streams and transactions have another layout")

// checkReleased returns ErrPrerelease for the store of a development version. It writes nothing.
//
// Such a store has counted its starts, but has no generation. Every release writes the generation first (see identify).
// A store that cannot be read passes the check, because engine.OpenPebble either recovers it or names the damage.
func checkReleased(fs engine.FS, dir string) error {
	if exists, err := engine.IsStore(fs, dir); err != nil || !exists {
		return err
	}
	found, err := engine.PeekKeys(fs, dir, keys.Store(bootRecord), keys.Store(generationRecord))
	if err == nil && found[0] && !found[1] {
		return ErrPrerelease
	}
	return nil
}

// checkDataDir checks that the node may open its data directory. It writes nothing.
//
// Development versions had no identity directory. A node with a member's identity therefore skips checkReleased, which
// would double the time of its recovery. Such a node never serves the store of another cluster (see situation.next).
func (n *Node) checkDataDir() error {
	if err := engine.CheckDir(n.cfg.FS, n.cfg.DataDir); err != nil {
		return err
	}
	if member, err := n.identityDir.Member(); err != nil || member != nil {
		return err
	}
	if err := checkReleased(n.cfg.FS, n.cfg.DataDir); err != nil {
		return fmt.Errorf("data directory %s: %w", n.cfg.DataDir, err)
	}
	return nil
}
