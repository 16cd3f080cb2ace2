package placement

import (
	"context"
	"fmt"
	"maps"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// lostIDs is how many range ids Refound skips, for allocations that were lost.
const lostIDs = 1000

// Remains describes what is left of a cluster that has lost a majority.
type Remains struct {
	ClusterID []byte // of the old cluster
	Survivors map[proto.NodeID]proto.StoreID
	Ranges    []*internalpb.Descriptor // they cover all keys
	// Version and Settings are the newest records that a survivor's store has saved. The system range may lack them.
	Version  *internalpb.VersionRecord
	Settings *internalpb.SettingsRecord
	// BoundMs is above the physical part of all stored timestamps.
	BoundMs uint64
}

// NodeRecords returns the records of all nodes, including removed ones, by id. No driver may be active.
func NodeRecords(ctx context.Context, state State) (map[proto.NodeID]*internalpb.NodeRecord, error) {
	kvs, err := state.Load(ctx, 0, nodePrefix)
	if err != nil {
		return nil, fmt.Errorf("load nodes: %w", err)
	}
	records := map[proto.NodeID]*internalpb.NodeRecord{}
	for _, kv := range kvs {
		rec := &internalpb.NodeRecord{}
		if err := gproto.Unmarshal(kv.Value, rec); err != nil {
			return nil, fmt.Errorf("load nodes: record %q: %w", kv.Key, err)
		}
		records[proto.NodeID(rec.GetNode().GetNodeId())] = rec
	}
	return records, nil
}

// Refound rewrites the driver's and the oracle's records for a cluster that consists of the remains. All other nodes
// are removed. No driver may be active.
func Refound(ctx context.Context, state State, r Remains) error {
	d := &Driver{state: state}
	nodes, err := NodeRecords(ctx, state)
	if err != nil {
		return err
	}
	records := map[string]gproto.Message{}
	for id, rec := range nodes {
		rec.Removed, rec.ClusterId = true, r.ClusterID
		records[NodeKey(id)] = rec
	}
	alloc, oracle := &internalpb.AllocatorRecord{}, &internalpb.OracleRecord{}
	saved, settings := &internalpb.VersionRecord{}, &internalpb.SettingsRecord{}
	for key, into := range map[string]gproto.Message{
		allocatorKey: alloc, OracleKey: oracle, versionKey: saved, settingsKey: settings} {
		if err := d.loadRecord(ctx, 0, key, into); err != nil {
			return err
		}
	}
	oracle.UpperBoundMs, oracle.Nodes = max(oracle.UpperBoundMs, r.BoundMs), nil
	for _, id := range slices.Sorted(maps.Keys(r.Survivors)) {
		// A survivor is needed now, even if it was drained, leaving or declared dead. Its join may have been lost.
		old, info := nodes[id], &internalpb.NodeInfo{NodeId: uint64(id), NewestVersion: r.Version.GetTarget()}
		if old != nil {
			info = old.Node
		}
		records[NodeKey(id)] = &internalpb.NodeRecord{Node: info, StoreId: uint64(r.Survivors[id]),
			PublicKeyHash: old.GetPublicKeyHash(), Issue: max(old.GetIssue(), 1), ClusterId: r.ClusterID}
		oracle.Nodes = append(oracle.Nodes, uint64(id))
	}
	for _, desc := range r.Ranges {
		records[string(rangeKey(proto.RangeID(desc.RangeId)))] = &internalpb.RangeRecord{Desc: desc}
		alloc.Next = max(alloc.Next, desc.RangeId+1)
	}
	alloc.Next += lostIDs
	records[allocatorKey], records[OracleKey] = alloc, oracle
	if LaterVersion(r.Version, saved) {
		records[versionKey] = r.Version
	}
	if r.Settings.GetRevision() > settings.Revision {
		settings.Revision, settings.Values = r.Settings.Revision, r.Settings.Values
		records[settingsKey] = settings
	}
	return replaceRecords(ctx, state, records)
}

// LaterVersion reports whether a is from a later step of the cluster's upgrades than b.
func LaterVersion(a, b *internalpb.VersionRecord) bool {
	return a.GetTarget() > b.GetTarget() || a.GetVersion() > b.GetVersion() || len(a.GetSince()) > len(b.GetSince())
}

// replaceRecords saves the records, and deletes the records of all other ranges.
func replaceRecords(ctx context.Context, state State, records map[string]gproto.Message) error {
	old, err := state.Load(ctx, 0, rangePrefix)
	if err != nil {
		return fmt.Errorf("load ranges: %w", err)
	}
	var puts []KV
	var deletes [][]byte
	for _, kv := range old {
		if records[string(kv.Key)] == nil {
			deletes = append(deletes, kv.Key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(records)) {
		kv, err := encodeRecord([]byte(key), records[key])
		if err != nil {
			return err
		}
		puts = append(puts, kv)
	}
	return state.Save(ctx, 0, puts, deletes)
}
