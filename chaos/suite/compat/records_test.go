package compat_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// gatedRecords names the log entries and the range-local records that a sample has from a format on. No call of a client
// shows them, and some arise only by timing.
var gatedRecords = map[string]version.Version{
	"shared entry":        version.SharedEntries,
	"checkpoint":          version.Checks,
	"merge step BEGIN":    version.Merges,
	"merge step COMMIT":   version.Merges,
	"merge step END":      version.Merges,
	"merged range":        version.Merges,
	"absorbed range":      version.Merges,
	"manual split border": version.Merges,
}

// checkRecords requires that this build finds the gatedRecords in the store of a stopped node 1.
func (c *contents) checkRecords(t *testing.T, dir string) {
	store, err := engine.OpenReadOnly(engine.DefaultFS(), filepath.Join(dir, c.Nodes[0].Dir))
	must(t, err)
	defer func() { must(t, store.Close()) }()
	lower, upper := keys.AllLocal()
	it, err := store.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	must(t, err)
	defer func() { must(t, it.Close()) }()
	found := map[string]bool{}
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		key, value := it.Item()
		_, kind, err := keys.ParseLocal(key)
		must(t, err)
		for name, is := range describeRecord(t, kind, value) {
			found[name] = found[name] || is
		}
	}
	for name, gate := range gatedRecords {
		if c.Format >= gate && !found[name] {
			t.Fatalf("node 1 has no %s", name)
		}
	}
}

// describeRecord says which names of gatedRecords apply to a range-local record.
func describeRecord(t *testing.T, kind byte, value []byte) map[string]bool {
	switch kind {
	case keys.KindLog:
		entry, cmd := &raftpb.Entry{}, &internalpb.Command{}
		must(t, proto.Unmarshal(value, entry))
		if entry.GetType() != raftpb.EntryNormal {
			return nil
		}
		must(t, proto.Unmarshal(entry.Data, cmd))
		tenants := map[uint32]bool{}
		for _, w := range cmd.GetWrites().GetWrites() {
			tenants[w.Tenant] = true
		}
		return map[string]bool{"shared entry": len(tenants) > 1, "checkpoint": cmd.GetCheckpoint() != 0,
			fmt.Sprint("merge step ", cmd.GetMerge().GetStep()): true}
	case keys.KindApplied:
		state := &internalpb.RangeState{}
		must(t, proto.Unmarshal(value, state))
		return map[string]bool{"merged range": state.MergedVersion != 0,
			"manual split border": state.Desc.GetBorder() == internalpb.Border_BORDER_MANUAL}
	case keys.KindTombstone:
		tombstone := &internalpb.Tombstone{}
		must(t, proto.Unmarshal(value, tombstone))
		return map[string]bool{"absorbed range": tombstone.NextReplicaId == replica.Merged}
	}
	return nil
}
