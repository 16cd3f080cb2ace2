package recovery

import (
	"context"
	"errors"

	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

const (
	// lostVersions is added to the versions of ranges, so that they replace the routes that clients remember of lost splits.
	lostVersions = 1000
	// writesMs is the span of timestamps that the recovery has for its own writes.
	writesMs = 1000
)

// rebuild turns copies of the survivors into the stores of a cluster in which each range has one voter. It adds to
// result what it has done to streams and tenants.
func (s *site) rebuild(ctx context.Context, copies []node.Copy, result *Result) (err error) {
	var stores []*store
	for i, c := range copies {
		e, openErr := engine.OpenPebble(c.DataDir, engine.Options{})
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, e.Close()) }()
		stores = append(stores, &store{id: s.stores[i].id, dir: s.stores[i].dir, e: e})
	}
	pieces, err := s.survey(ctx, stores)
	if err != nil {
		return err
	}
	system := pieces[0].store.e
	records := &systemRange{reader: system, writer: system, domain: s.system, now: newest(pieces) + 1}
	all, err := tenant.AllRecords(ctx, records)
	if err != nil {
		return err
	}
	// Unlike Examine, this survey has seen what the ends of the logs delete.
	result.Plan.Streams, result.Plan.Unreadable = s.inspected.brokenStreams(all), s.inspected.unreadable(all)
	m := &mender{pieces: pieces, tenants: all, now: records.now, batches: map[*store]*storage.Batch{}}
	if err := m.mendStreams(result.Plan.Streams); err != nil {
		return err
	}
	if result.Index, err = m.mendIndex(ctx, &s.cfg); err != nil {
		return err
	}
	descs := descriptors(pieces)
	if result.Suspended, err = rewriteRecords(ctx, records, stores, pieces, descs); err != nil {
		return err
	}
	for _, st := range stores {
		var b storage.Batch
		b.DeleteRange(keys.AllLocal())
		for i, p := range pieces {
			b.DeleteRange(keys.JournalSpan(p.Start, p.End)) // what a standby has staged does not fit the mended rows
			if p.store != st {
				b.DeleteRange(keys.DataSpan(p.Start, p.End))
			} else if err := replica.Refound(&b, descs[i], p.Bytes, p.state.GetPast()); err != nil {
				return err
			}
		}
		// The address book would make node.Restore refuse an old copy, which the plan has accounted for.
		if err := errors.Join(st.e.Commit(&b, true), member.WriteBook(st.e, &internalpb.AddressBook{}), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// descriptors returns the new range of each piece.
func descriptors(pieces []*piece) (descs []*internalpb.Descriptor) {
	version := uint64(0)
	for _, p := range pieces {
		version = max(version, p.state.GetDesc().GetEpoch().GetVersion())
	}
	for _, p := range pieces {
		descs = append(descs, &internalpb.Descriptor{RangeId: uint64(p.Range), Start: p.Start, End: p.End,
			Epoch:    &internalpb.Epoch{Version: version + lostVersions, Conf: 1},
			Replicas: []*internalpb.Replica{{StoreId: uint64(p.store.id.StoreID), ReplicaId: 1}}, NextReplicaId: 2})
		if old := p.state.GetDesc(); old.GetRangeId() == uint64(p.Range) {
			descs[len(descs)-1].Border = old.Border
		}
	}
	return descs
}

// rewriteRecords makes the system range describe the new cluster.
func rewriteRecords(
	ctx context.Context, records *systemRange, stores []*store, pieces []*piece, descs []*internalpb.Descriptor,
) (suspended []string, err error) {
	system := pieces[0]
	remains := placement.Remains{ClusterID: stores[0].id.ClusterID[:], Survivors: map[proto.NodeID]proto.StoreID{},
		Ranges: descs, BoundMs: uint64(records.now.Physical() + writesMs)}
	for _, st := range stores {
		remains.Survivors[st.id.NodeID] = st.id.StoreID
		version, versionErr := member.ReadVersion(st.e)
		settings, err := member.ReadSettings(st.e)
		if err := errors.Join(versionErr, err); err != nil {
			return nil, err
		}
		if placement.LaterVersion(version, remains.Version) {
			remains.Version = version
		}
		if settings.Revision > remains.Settings.GetRevision() {
			remains.Settings = settings
		}
	}
	if err := records.useRootKey(ctx); err != nil {
		return nil, err
	}
	if err := placement.Refound(ctx, records, remains); err != nil {
		return nil, err
	}
	if system.Fate != Whole {
		highest := proto.SystemTenant
		for _, p := range pieces {
			highest = max(highest, p.highestTenant)
		}
		var now proto.Timestamp
		if version.Of(remains.Version.GetVersion()) >= version.Lifecycle {
			now = proto.MakeTimestamp(int64(remains.BoundMs), 0)
		}
		suspended, err = tenant.Hold(ctx, records, highest, now)
	}
	system.Bytes += records.addedBytes
	return suspended, err
}
