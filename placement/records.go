package placement

import (
	"context"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Keys of the records in the system range. They belong to tenant 0, the system tenant. The values are messages defined
// in records.proto.
const (
	nodePrefix   = NodesPrefix
	rangePrefix  = "range/"
	allocatorKey = "alloc/ids"
	versionKey   = "version"
	settingsKey  = "settings"

	// NodesPrefix begins the keys of the NodeRecords.
	NodesPrefix = "node/"
	// OracleKey is the key of the oracle's OracleRecord. The implementation of tso.Saver writes it.
	OracleKey = "oracle"
	// AuthorityKey is the key of the AuthorityRecord, which holds the cluster's certificate authority. The first node
	// of a new cluster writes it.
	AuthorityKey = "authority"
)

func nodeKey(id proto.NodeID) []byte { return fmt.Appendf(nil, nodePrefix+"%020d", id) }

// NodeKey is the key of a node's NodeRecord.
func NodeKey(id proto.NodeID) string { return string(nodeKey(id)) }

func rangeKey(id proto.RangeID) []byte { return fmt.Appendf(nil, rangePrefix+"%020d", id) }

func encodeRecord(key []byte, m gproto.Message) (KV, error) {
	v, err := gproto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		return KV{}, fmt.Errorf("record %q: %w", key, err)
	}
	return KV{Key: key, Value: v}, nil
}

// loadRecord decodes the record with this key. If there is none, into stays as it is.
func (d *Driver) loadRecord(ctx context.Context, term uint64, key string, into gproto.Message) error {
	kvs, err := d.state.Load(ctx, term, key)
	if err == nil && len(kvs) > 0 && string(kvs[0].Key) == key {
		err = gproto.Unmarshal(kvs[0].Value, into)
	}
	if err != nil {
		return fmt.Errorf("load the record %q: %w", key, err)
	}
	return nil
}

// saveRecord saves one record. The caller holds the save token.
func (d *Driver) saveRecord(ctx context.Context, a *activation, key string, m gproto.Message) error {
	kv, err := encodeRecord([]byte(key), m)
	if err != nil {
		return err
	}
	if err := d.state.Save(ctx, a.term, []KV{kv}, nil); err != nil {
		return fmt.Errorf("save the record %q: %w", key, err)
	}
	return nil
}

// BootstrapTime is the version of a new cluster's first records. It is lower than any timestamp that an oracle returns.
const BootstrapTime = proto.Timestamp(1 << proto.TimestampLogicalBits)

// BootstrapDescriptors returns the two ranges of a new cluster, each with one voter on the first store. The system
// range covers the keys of tenant 0. The first user range covers all other keys.
func BootstrapDescriptors(store proto.StoreID) []*internalpb.Descriptor {
	border := keys.TenantPrefix(proto.SystemTenant + 1)
	descriptor := func(id proto.RangeID, start, end []byte) *internalpb.Descriptor {
		return &internalpb.Descriptor{
			RangeId: uint64(id), Start: start, End: end, Epoch: &internalpb.Epoch{Version: 1, Conf: 1},
			Replicas:      []*internalpb.Replica{{StoreId: uint64(store), ReplicaId: 1}},
			NextReplicaId: 2,
		}
	}
	return []*internalpb.Descriptor{
		descriptor(proto.SystemRange, nil, border), descriptor(proto.FirstUserRange, border, nil),
	}
}

// BootstrapRecords returns the records with which the system range of a new cluster starts, sorted by key. They
// describe the allocator of ids, the first node and the two ranges. The first node has node id 1 and store id 1; the id
// in info is ignored. The cluster starts at the newest version that this node knows.
func BootstrapRecords(info *internalpb.NodeInfo) ([]KV, error) {
	first := gproto.Clone(info).(*internalpb.NodeInfo)
	first.NodeId = 1
	type record struct {
		key []byte
		msg gproto.Message
	}
	records := []record{
		{[]byte(allocatorKey), &internalpb.AllocatorRecord{Next: uint64(proto.FirstUserRange) + 1}},
		{nodeKey(1), &internalpb.NodeRecord{Node: first, StoreId: 1, Issue: 1}},
	}
	if version.Of(info.NewestVersion) >= version.Placement {
		records = append(records, record{[]byte(poolsKey), poolsRecord(info)})
	}
	for _, d := range BootstrapDescriptors(1) {
		records = append(records,
			record{rangeKey(proto.RangeID(d.RangeId)), &internalpb.RangeRecord{Desc: d}})
	}
	if version.Of(info.NewestVersion) > version.First {
		records = append(records, record{[]byte(versionKey), FirstVersionRecord(info)})
	}
	out := make([]KV, 0, len(records))
	for _, r := range records {
		kv, err := encodeRecord(r.key, r.msg)
		if err != nil {
			return nil, err
		}
		out = append(out, kv)
	}
	return out, nil
}
