package replica

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Ranges lists the ranges that have an initialised replica in the engine.
func Ranges(r storage.Reader) ([]proto.RangeID, error) { return rangesWith(r, keys.KindApplied) }

// Tombstones returns the tombstones in the engine, by range.
func Tombstones(r storage.Reader) (map[proto.RangeID]*internalpb.Tombstone, error) {
	ids, err := rangesWith(r, keys.KindTombstone)
	if err != nil {
		return nil, err
	}
	out := map[proto.RangeID]*internalpb.Tombstone{}
	for _, id := range ids {
		out[id] = &internalpb.Tombstone{}
		if _, err := getProto(r, keys.Local(id, keys.KindTombstone), out[id]); err != nil {
			return nil, fmt.Errorf("read the tombstone of range %d: %w", id, err)
		}
	}
	return out, nil
}

// rangesWith lists the ranges that have a local record of the wanted kind.
func rangesWith(r storage.Reader, wanted byte) (ids []proto.RangeID, err error) {
	lower, upper := keys.AllLocal()
	it, err := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return nil, err
	}
	// Visit that record of each range, and skip its other records, including the log.
	seek := lower
	for it.SeekGE(seek) {
		k, _ := it.Item()
		id, kind, err := keys.ParseLocal(k)
		if err != nil {
			return nil, errors.Join(err, it.Close())
		}
		if kind == wanted {
			ids = append(ids, id)
			_, seek = keys.LocalSpan(id)
			continue
		}
		if kind < wanted {
			seek = keys.Local(id, wanted)
			continue
		}
		_, seek = keys.LocalSpan(id)
	}
	return ids, it.Close()
}

// PendingChanges returns the descriptors that would result from the changes of membership in a replica's log that it
// has not applied. s is the replica's state. The changes may or may not be committed.
func PendingChanges(r storage.Reader, s *internalpb.RangeState) ([]*internalpb.Descriptor, error) {
	var after []*internalpb.Descriptor
	for index := s.AppliedIndex + 1; ; index++ {
		e, cc, cmd := &raftpb.Entry{}, &raftpb.ConfChangeV2{}, &internalpb.Command{}
		found, err := getProto(r, keys.LogEntry(proto.RangeID(s.Desc.RangeId), index), e)
		if err != nil || !found {
			return after, err
		}
		if e.GetType() != raftpb.EntryConfChangeV2 {
			continue
		}
		err = errors.Join(gproto.Unmarshal(e.GetData(), cc), gproto.Unmarshal(cc.GetContext(), cmd))
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", index, err)
		}
		after = append(after, cmd.GetChangeReplicas().GetAfter())
	}
}

// LoadAll adds the replicas of all ranges in the engine, each to the core that owns the range.
func LoadAll(r storage.Reader, owner func(proto.RangeID) *Core) ([]proto.RangeID, error) {
	ids, err := Ranges(r)
	if err != nil {
		return nil, fmt.Errorf("list the ranges: %w", err)
	}
	for _, id := range ids {
		if err := owner(id).Load(id); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// Load adds the replica of a range from the engine (see Ranges).
func (c *Core) Load(id proto.RangeID) error {
	r, err := c.load(id, 0)
	if err != nil {
		return fmt.Errorf("load range %d: %w", id, err)
	}
	d := r.state.Desc
	start, end := HeldSpan(r.state)
	if other, ok := c.cfg.Spans.Claim(id, start, end); !ok {
		return fmt.Errorf("load range %d: its span overlaps that of range %d", id, other)
	}
	c.cfg.Spans.Set(id, start, end)
	if replicaByID(d, uint64(r.replicaID)) == nil {
		// The store crashed after it applied the replica's removal, but before it deleted the data.
		fault.Reached("boot-of-removed")
		r.scheduleRemoval(d.NextReplicaId)
	}
	return nil
}

// load creates a replica from its records in the engine and adds it to the core. If the engine has no state of the
// range, the replica is uninitialised and gets the id newID. If newID is 0, missing state is an error.
func (c *Core) load(id proto.RangeID, newID proto.ReplicaID) (*replica, error) {
	r := &replica{
		c: c, id: id, replicaID: newID,
		state:     &internalpb.RangeState{},
		proposals: map[uint64]int{}, readWait: map[string][]uint64{},
		senderStores: map[uint64]uint64{},
		statusDirty:  true,
		unsynced:     true, // a split commits the state of its right-hand side without a sync
	}
	hard, truncated := &internalpb.HardState{}, &internalpb.TruncatedState{}
	found, err := getProto(c.cfg.Reader, keys.Local(id, keys.KindApplied), r.state)
	if err != nil {
		return nil, err
	}
	if err := checkVersion(r.state); err != nil {
		return nil, err
	}
	switch {
	case found:
		r.replicaID = proto.ReplicaID(r.state.ReplicaId)
	case newID == 0:
		return nil, fmt.Errorf("the range has no stored state")
	}
	if _, err := getProto(c.cfg.Reader, keys.Local(id, keys.KindHardState), hard); err != nil {
		return nil, err
	}
	if _, err := getProto(c.cfg.Reader, keys.Local(id, keys.KindTruncated), truncated); err != nil {
		return nil, err
	}
	if hard.ReplicaId != uint64(r.replicaID) {
		// The hard state is missing, or belongs to another incarnation.
		hard = &internalpb.HardState{ReplicaId: uint64(r.replicaID)}
	}
	r.log = &raftLog{
		id: id, reader: c.cfg.Reader, hard: hard, truncated: truncated, shared: &c.cache,
		conf: func() *raftpb.ConfState { return confState(r.state.Desc) }, snapshot: r.snapshotMeta,
	}
	if r.log.last, r.log.lastTerm, err = lastIndex(c.cfg.Reader, id, truncated); err != nil {
		return nil, err
	}
	r.log.lastControl = r.log.last
	fault.Sometimes("boot-with-commit-behind", found && hard.Commit < r.state.AppliedIndex)
	hard.Commit = max(hard.Commit, r.state.AppliedIndex) // I4
	if term := max(r.state.AppliedTerm, r.log.lastTerm); term > hard.Term {
		hard.Term, hard.Vote = term, 0 // the stored vote belongs to an older term
	}
	if r.state.AppliedIndex < truncated.Index || hard.Commit > r.log.last {
		return nil, fmt.Errorf("%w: applied %d, committed %d, but the log holds (%d, %d]", ErrLogLost,
			r.state.AppliedIndex, hard.Commit, truncated.Index, r.log.last)
	}
	r.stored = cloneState(r.state)
	if r.node, err = raft.NewRawNode(r.raftConfig()); err != nil {
		return nil, err
	}
	r.raftStatus, r.promise.term = r.node.BasicStatus(), hard.Term
	c.add(r)
	return r, nil
}

func (r *replica) raftConfig() *raft.Config {
	cfg := &r.c.cfg
	return &raft.Config{
		ID:                        uint64(r.replicaID),
		ElectionTick:              cfg.ElectionTicks,
		HeartbeatTick:             cfg.HeartbeatTicks,
		Storage:                   r.log,
		Applied:                   r.state.AppliedIndex,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             cfg.MessageBytesMax,
		MaxCommittedSizePerReady:  cfg.ApplyingBytesMax,
		MaxUncommittedEntriesSize: uint64(cfg.QueueBytesMax) * 2, // admit normally refuses first
		MaxInflightMsgs:           cfg.InflightMessages,
		MaxInflightBytes:          cfg.InflightBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		Logger:                    cfg.Logger,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
	}
}
