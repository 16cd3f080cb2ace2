package replica

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/invariant"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// offer is an incoming range snapshot that this replica has accepted.
type offer struct {
	id       uint64                  // the driver's id: see ReserveSnapshot
	message  *internalpb.RaftMessage // the leader's MsgSnap
	received bool                    // all tables have arrived (SnapshotReceived)
}

// SnapshotHeader returns the header of a range snapshot. It completes template, which is SendSnapshot.Template, with
// raft's snapshot metadata and the range's state, both taken from s. The caller must read s from the same view as the
// data, and send the data in the HeldSpan of the header's state.
func SnapshotHeader(
	template *internalpb.RaftMessage, s *internalpb.RangeState,
) (*internalpb.SnapshotHeader, error) {
	if s.Quarantined {
		return nil, errQuarantined
	}
	rm := &raftpb.Message{}
	if err := gproto.Unmarshal(template.Message, rm); err != nil {
		return nil, fmt.Errorf("decode the template: %w", err)
	}
	state := cloneState(s)
	state.ReplicaId = template.ToReplica
	if (snapshotEnd{template.SnapshotEnd, template.SnapshotEndVersion}).shortens(state) {
		state.HeldEnd = template.SnapshotEnd
	}
	data, err := gproto.MarshalOptions{Deterministic: true}.Marshal(state)
	if err != nil {
		return nil, fmt.Errorf("encode the state: %w", err)
	}
	rm.Snapshot = snapshotOf(state)
	rm.Snapshot.Data = data
	out := gproto.Clone(template).(*internalpb.RaftMessage)
	if out.Message, err = gproto.Marshal(rm); err != nil {
		return nil, fmt.Errorf("encode the message: %w", err)
	}
	size := uint64(max(0, s.Bytes))
	return &internalpb.SnapshotHeader{Message: out, State: state, ApproximateBytes: size}, nil
}

// ReadState reads a range's state from a view.
func ReadState(r storage.Reader, id proto.RangeID) (*internalpb.RangeState, error) {
	s := &internalpb.RangeState{}
	found, err := getProto(r, keys.Local(id, keys.KindApplied), s)
	if err != nil {
		return nil, fmt.Errorf("read the state of range %d: %w", id, err)
	}
	if !found {
		return nil, fmt.Errorf("read the state of range %d: %w", id, storage.ErrNotFound)
	}
	return s, nil
}

// SnapshotSent reports the result of a SendSnapshot. ok is true if the receiver has installed the snapshot.
func (c *Core) SnapshotSent(id proto.RangeID, to proto.ReplicaID, ok bool) {
	c.guard(func() {
		r := c.replicas[id]
		if r == nil {
			return
		}
		status := raft.SnapshotFailure
		if ok {
			status = raft.SnapshotFinish
		}
		r.node.ReportSnapshot(uint64(to), status)
		c.markDirty(r)
	})
}

// ReserveSnapshot asks whether this store accepts a range snapshot. The driver calls it before the sender moves any
// data. snapshot is a nonzero id that the driver chooses. The answer is a Reservation. If the snapshot is accepted, the
// driver must later call SnapshotReceived or SnapshotAborted. The driver must pass on every offer, even if the disk has
// no room for it, because a refusal may make the replica catch up from the log. fits reports whether the disk has room.
// It only allows another replica to yield keys (I20). The driver must abort an accepted snapshot that does not fit.
func (c *Core) ReserveSnapshot(snapshot uint64, h *internalpb.SnapshotHeader, fits bool) {
	c.guard(func() {
		reason := c.reserve(snapshot, h, fits)
		c.eff.Reservations = append(c.eff.Reservations,
			Reservation{Snapshot: snapshot, Accepted: reason == "", Reason: reason})
	})
}

// reserve accepts a range snapshot and returns "", or returns the reason for refusing it.
func (c *Core) reserve(snapshot uint64, h *internalpb.SnapshotHeader, fits bool) (refusal string) {
	m, s := h.Message, h.State
	id := proto.RangeID(m.RangeId)
	switch {
	case c.frozen[id]:
		fault.Reached("snapshot-while-split")
		return "a split on this store is about to create the replica"
	case c.leaving[id]:
		return "the replica is being removed"
	case proto.StoreID(m.ToStore) != c.cfg.Store:
		return "the range snapshot is addressed to another store"
	case s.GetDesc() == nil:
		return "the range snapshot has no descriptor"
	}
	if err := checkVersion(s); err != nil {
		return err.Error()
	}
	r := c.replicas[id]
	if r == nil {
		if r = c.create(m); r == nil {
			return "the replica was removed from this store"
		}
	}
	switch {
	case m.ToReplica != uint64(r.replicaID):
		if m.ToReplica > uint64(r.replicaID) {
			r.scheduleRemoval(m.ToReplica)
		}
		return "this store has a replica of the range with a different id"
	case r.tombstone != 0:
		return "the replica is being removed"
	case r.snapshot != nil:
		return "another range snapshot is in progress"
	case s.AppliedIndex <= r.stored.AppliedIndex:
		fault.Reached("snapshot-is-behind")
		r.reportCommitIndex(m, nil)
		return "the range snapshot is not ahead of the replica"
	case r.hasUnapplied(s.LastSplit.GetIndex(), s.LastSplit.GetTerm()):
		r.reportCommitIndex(m, s.LastSplit)
		return "the replica must first apply a split from its log"
	case replicaByID(s.Desc, m.ToReplica) == nil:
		return "the range snapshot's descriptor does not list the replica yet"
	case r.stored.AppliedIndex == InitialIndex && !r.refusedOffer:
		fault.Reached("split-instead-of-snapshot")
		r.refusedOffer = true
		r.reportCommitIndex(m, nil)
		return "the replica has its data from a split, and needs the log only"
	}
	if fault.Buggify("refuse-reservation") {
		return "refused by fault injection"
	}
	start, end := coveringSpan(r.state, s)
	if r.skipsMerge(s) {
		if refusal := r.prepareToSkipMerge(s); refusal != "" {
			return refusal
		}
		start, end = HeldSpan(r.state) // the retired replica holds the rest, until the snapshot removes it
	}
	if other, ok := c.cfg.Spans.Claim(id, start, end); !ok {
		fault.Reached("snapshot-overlaps")
		r.handleOverlap(h, other, fits)
		return fmt.Sprintf("its span overlaps that of range %d on this store", other)
	}
	r.snapshot = &offer{id: snapshot, message: m}
	return ""
}

// reportCommitIndex sends this replica's commit index to the leader that offers a range snapshot. To do so, it passes
// raft an empty MsgApp from that leader, and raft responds with its commit index. If split is not nil, the message
// first commits the log up to that split.
//
// This matters after a split. Until this store applies the split, its replica of the right-hand side is empty, so the
// leader decides to send a snapshot. The leader does not probe again, and without this answer it would keep offering
// snapshots even after the split has supplied the data.
func (r *replica) reportCommitIndex(m *internalpb.RaftMessage, split *internalpb.LastSplit) {
	msgSnap := &raftpb.Message{}
	if err := gproto.Unmarshal(m.Message, msgSnap); err != nil {
		return
	}
	r.senderStores[m.FromReplica] = m.FromStore
	if err := r.node.Step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: msgSnap.From, To: msgSnap.To, Term: msgSnap.Term,
		Index: new(split.GetIndex()), LogTerm: new(split.GetTerm()), Commit: new(split.GetIndex()),
	}); err != nil {
		r.c.cfg.Logger.Debugf("range %d: snapshot: %v", r.id, err)
	}
	r.c.markDirty(r)
}

// coveringSpan returns the smallest span that covers the data of a replica and of a range snapshot for it.
func coveringSpan(own, snapshot *internalpb.RangeState) (start, end []byte) {
	start, end = HeldSpan(snapshot)
	if own.Desc == nil {
		return start, end
	}
	ownStart, ownEnd := HeldSpan(own)
	if bytes.Compare(ownStart, start) < 0 {
		start = ownStart
	}
	if len(ownEnd) == 0 || (len(end) > 0 && bytes.Compare(ownEnd, end) > 0) {
		end = ownEnd
	}
	return start, end
}

// SnapshotReceived reports that all tables of a reserved range snapshot are on this store.
func (c *Core) SnapshotReceived(snapshot uint64, m *internalpb.RaftMessage) {
	c.guard(func() {
		r := c.replicas[proto.RangeID(m.RangeId)]
		rm := &raftpb.Message{}
		if r == nil || r.snapshot == nil || r.snapshot.id != snapshot || r.tombstone != 0 ||
			gproto.Unmarshal(m.Message, rm) != nil {
			c.eff.Dropped = append(c.eff.Dropped, snapshot)
			return
		}
		r.snapshot.received = true
		c.markDirty(r)
		if len(r.applyQueue) > 0 {
			// Raft would adopt the snapshot's membership at once, and a queued change of membership would later be
			// applied on top of it (I9). So leave the snapshot to dropIgnoredSnapshot. The leader sends another one.
			return
		}
		r.senderStores[m.FromReplica] = m.FromStore
		if err := r.node.Step(rm); err != nil {
			c.cfg.Logger.Debugf("range %d: snapshot: %v", r.id, err)
		}
	})
}

// SnapshotAborted cancels a reservation before SnapshotReceived. The driver removes the files.
//
// The disk may have no room for any range snapshot. So the replica reports its commit index each time, and never
// depends on a range snapshot if the leader's log can catch it up.
func (c *Core) SnapshotAborted(id proto.RangeID, snapshot uint64) {
	c.guard(func() {
		if r := c.replicas[id]; r != nil && r.snapshot != nil && r.snapshot.id == snapshot && !r.snapshot.received {
			if r.initialised() {
				r.reportCommitIndex(r.snapshot.message, nil)
			}
			r.snapshot = nil
			c.cfg.Spans.Release(id)
		}
	})
}

// dropIgnoredSnapshot discards a received range snapshot unless raft has asked for it to be written.
func (r *replica) dropIgnoredSnapshot() {
	if !r.snapshot.received || r.installing {
		return
	}
	for _, m := range r.heldWrites {
		if !raft.IsEmptySnap(m.GetSnapshot()) {
			return
		}
	}
	fault.Reached("snapshot-ignored")
	r.c.eff.Dropped = append(r.c.eff.Dropped, r.snapshot.id)
	r.snapshot = nil
	r.c.cfg.Spans.Release(r.id)
}

// runHeld moves the log writes in r.heldWrites into LogSteps, until one has to wait. A range snapshot waits until all
// applies are in the engine (I4), and the log writes after it wait until it is installed.
func (r *replica) runHeld() {
	for len(r.heldWrites) > 0 && !r.installing {
		m := r.heldWrites[0]
		if raft.IsEmptySnap(m.GetSnapshot()) {
			r.writeLog(m)
		} else {
			if r.applyInFlight > 0 || len(r.applyQueue) > 0 {
				fault.Reached("snapshot-waits-for-apply")
				return
			}
			r.install(m)
		}
		r.heldWrites = r.heldWrites[1:]
	}
}

// install adds the log step that replaces the range's data, state and log (I3). It writes the hard state that raft
// emitted along with the range snapshot. Raft's current hard state would be wrong, because its commit index may cover
// entries that are still in r.heldWrites.
func (r *replica) install(m *raftpb.Message) {
	state := &internalpb.RangeState{}
	if err := gproto.Unmarshal(m.GetSnapshot().GetData(), state); err != nil {
		r.c.fail(fmt.Errorf("range %d: decode the state of a range snapshot: %w", r.id, err))
		return
	}
	if r.snapshot == nil {
		invariant.Broken("range %d: a range snapshot without a reservation", r.id)
	}
	if m.Term == nil {
		invariant.Broken("range %d: a range snapshot without a hard state", r.id)
	}
	state.ReplicaId = uint64(r.replicaID)
	lower, upper := keys.DataSpan(coveringSpan(r.state, state))
	in := &Install{Snapshot: r.snapshot.id, Range: r.id, ExciseStart: lower, ExciseEnd: upper}
	in.JournalStart, in.JournalEnd = keys.JournalSpan(coveringSpan(r.state, state))
	err := r.log.reset(&in.Local, state.AppliedIndex, state.AppliedTerm)
	r.log.append(&in.Local, m.GetEntries())
	if err := errors.Join(err,
		setProto(&in.Local, keys.Local(r.id, keys.KindApplied), state),
		setProto(&in.Local, keys.Local(r.id, keys.KindHardState), &internalpb.HardState{
			Term: m.GetTerm(), Vote: m.GetVote(), Commit: max(m.GetCommit(), state.AppliedIndex),
			ReplicaId: uint64(r.replicaID)}),
	); err != nil {
		r.c.fail(err)
		return
	}
	var absorbed proto.RangeID
	if r.skipsMerge(state) {
		absorbed = r.buryRetired(&in.Local)
	}
	fault.Sometimes("snapshot-into-data", r.initialised())
	r.state = state
	r.installing = true
	r.c.token++
	step := LogStep{Token: r.c.token, Sync: true, Install: in}
	local := r.routeResponses(m, &step)
	r.beginLogWrite(m.GetEntries(), true)
	r.c.logAcks[step.Token] = []logAck{{r: r, responses: local, install: true, absorbed: absorbed}}
	r.c.eff.Log = append(r.c.eff.Log, step)
}

// finishInstall makes the range snapshot's state the current one, and continues with the log writes in r.heldWrites.
func (r *replica) finishInstall(responses []*raftpb.Message) {
	r.installing, r.snapshot = false, nil
	r.stored, r.statusDirty = cloneState(r.state), true
	start, end := HeldSpan(r.state)
	r.c.cfg.Spans.Set(r.id, start, end)
	r.deliver(responses)
	r.runHeld()
}

// writeInitial writes the first state of a range, for the right-hand side of a split and for Bootstrap. It sets the
// applied index and term in s. It does not write the hard state, which may hold a vote that the replica cast before
// this store applied the split.
func writeInitial(b *storage.Batch, s *internalpb.RangeState) error {
	id := proto.RangeID(s.Desc.RangeId)
	s.AppliedIndex, s.AppliedTerm = InitialIndex, InitialTerm
	return errors.Join(
		setProto(b, keys.Local(id, keys.KindApplied), s),
		setProto(b, keys.Local(id, keys.KindTruncated), &internalpb.TruncatedState{
			Index: InitialIndex, Term: InitialTerm}),
	)
}

// Bootstrap adds the initial state of a single-replica range to b, the first batch of an empty store. size is the
// range's initial data size in bytes.
func Bootstrap(b *storage.Batch, d *internalpb.Descriptor, size uint64, own internalpb.OwnRetention) error {
	return writeInitial(b, &internalpb.RangeState{
		Desc: d, ReplicaId: d.Replicas[0].ReplicaId, Bytes: int64(size),
		ApplyVersion: ApplyVersion, OwnRetention: own})
}
