package replica

import (
	"bytes"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A replica that has missed a split still claims the keys of the new range. So a range snapshot of either side can
// overlap a replica of the other side, and is refused (I7). This file keeps such an overlap from stopping a range
// (I20). It relies on one fact: the version of the range that holds a key only grows (I21). So a range with a greater
// version proves a split if it begins inside a replica's span, and a merge if it holds the replica's first key.

// overlap holds what a replica has learned from overlapping range snapshots. A restart loses it, and the next offers
// restore it.
type overlap struct {
	// blockedIndex and blockedAt are the applied index and the value of Core.ticks when the replica last blocked a range
	// snapshot. stuckTicks is how long it has done so at that index.
	blockedIndex uint64
	blockedAt    int
	stuckTicks   int
	// snapshotEnds maps a store to a newer range there. Range snapshots for that store end where that range begins.
	snapshotEnds map[uint64]snapshotEnd
}

// snapshotEnd is the first key and the version of a range that overlaps a range snapshot. The version is 0 if the
// message came from a node that knows no merges.
type snapshotEnd struct {
	key     []byte
	version uint64
}

// shortens reports whether the range has split off after the state s. If it is older than s, it has merged into s.
func (e snapshotEnd) shortens(s *internalpb.RangeState) bool {
	return dividesHeldSpan(e.key, s) && (e.version == 0 || e.version > s.Desc.Epoch.Version)
}

// HeldSpan returns the span whose data a replica with this state holds. It is the span of the descriptor, unless the
// replica has yielded keys (I20). An empty end is the end of all data.
func HeldSpan(s *internalpb.RangeState) (start, end []byte) {
	if len(s.HeldEnd) > 0 {
		return s.Desc.Start, s.HeldEnd
	}
	return s.Desc.Start, s.Desc.End
}

// Replicated returns the part of a state that all replicas share at the same applied index. It returns nil if the
// replica has yielded keys, because its data then differs from that of the others.
func Replicated(s *internalpb.RangeState) *internalpb.RangeState {
	if len(s.HeldEnd) > 0 {
		return nil
	}
	shared := cloneState(s)
	shared.ReplicaId, shared.Origin = 0, nil
	shared.Quarantined = false
	return shared
}

// dividesHeldSpan reports whether key lies in the HeldSpan of s, and is not its first key.
func dividesHeldSpan(key []byte, s *internalpb.RangeState) bool {
	start, end := HeldSpan(s)
	return keys.Within(key, start, end) && !bytes.Equal(key, start)
}

// handleOverlap acts on a range snapshot for this replica that overlaps the range other on this store.
//
// If the store has missed two splits, A to B and then B to C, A blocks the snapshot of C. But only an offer of B names
// the split in the log of A, and B's leader may withhold its offers. So the replica of B gets the handoff too.
func (r *replica) handleOverlap(h *internalpb.SnapshotHeader, other proto.RangeID, fits bool) {
	tell := func(to proto.RangeID) {
		r.c.eff.Handoffs = append(r.c.eff.Handoffs,
			Handoff{Kind: HandoffOverlap, To: to, From: r.id, Offer: h, Fits: fits})
	}
	tell(other)
	left := proto.RangeID(h.State.Origin.GetLeftRangeId())
	if h.Message.NeedsLowDisks && left != 0 && left != other {
		tell(left)
	}
	r.askForShorterSnapshot(h, other)
}

// makeWay handles a HandoffOverlap: the range snapshot of another range waits for this replica. The replica wakes, so
// that it catches up, or learns that it was removed. If it has missed a split and stays stuck, it ends the overlap
// itself. If its log holds the split, it commits and applies it. Otherwise it yields the keys of the other range.
func (r *replica) makeWay(h Handoff) {
	r.wake()
	if h.Offer.Message.NeedsLowDisks {
		r.askForLog()
	}
	d, origin := h.Offer.State.Desc, h.Offer.State.Origin
	if start, version := r.whereabouts(); d.HasAbsorbed(uint64(r.id), start, version) {
		r.removeMerged()
		return
	}
	missedSplit := r.initialised() && dividesHeldSpan(d.Start, r.state) &&
		d.Epoch.GetVersion() > r.state.Desc.Epoch.Version
	if origin == nil || !missedSplit {
		return
	}
	if r.noteBlocking(); !r.isStuck() {
		return
	}
	split := origin.Split
	if origin.LeftRangeId == uint64(r.id) && r.hasUnapplied(split.GetIndex(), split.GetTerm()) {
		r.commitWithoutLeader(split) // the other range may depend on this copy of its data (I19)
	} else if h.Fits {
		r.yieldKeys(d.Start)
	}
}

// noteBlocking records that the replica blocks a range snapshot. A pause between two offers counts as one election
// timeout at most, because a store with a low disk gets entries only while offers arrive (askForLog).
func (r *replica) noteBlocking() {
	o := &r.overlap
	o.stuckTicks += min(r.c.ticks-o.blockedAt, r.c.cfg.ElectionTicks)
	if o.blockedIndex != r.stored.AppliedIndex {
		o.stuckTicks = 0
	}
	o.blockedIndex, o.blockedAt = r.stored.AppliedIndex, r.c.ticks
}

// isStuck reports whether the replica has blocked range snapshots for Config.StuckTicks without progress, and has no
// work in flight that could end the overlap. A leader that has applied an entry of its term is never stuck, because it
// may be serving reads.
func (r *replica) isStuck() bool {
	serves := r.leads() && r.stored.AppliedTerm == r.currentTerm()
	busy := r.tombstone != 0 || r.snapshot != nil || r.applyInFlight > 0 ||
		r.node.BasicStatus().HardState.GetCommit() > r.stored.AppliedIndex
	return !serves && !busy && r.overlap.stuckTicks >= r.c.cfg.StuckTicks
}

// yieldKeys deletes the replica's data from key on, and releases that span when the deletion is in the engine. The
// replica keeps its log and the rest of its data, which may be the last copy of its range.
func (r *replica) yieldKeys(key []byte) {
	fault.Reached("keys-yielded")
	r.c.cfg.Logger.Errorf("range %d: the replica has missed a split and does not catch up, "+
		"so it deletes its copy of the new range's keys", r.id)
	_, end := HeldSpan(r.state)
	r.c.eff.Apply.Batch.DeleteRange(keys.DataSpan(key, end))
	r.c.eff.Apply.Batch.DeleteRange(keys.JournalSpan(key, end))
	r.state.HeldEnd = key
	r.flushApply(applyAck{r: r, yielded: true})
}

// opsBefore returns the operations of b, without their effects on the keys from end on. In a range deletion, the
// operation's value is the end key.
func opsBefore(b *storage.Batch, end []byte) (kept storage.Batch) {
	limit := keys.Data(end)
	for op := range b.Ops {
		switch {
		case keys.Compare(op.Key, limit) >= 0:
		case op.Kind == storage.OpSet:
			kept.Set(op.Key, op.Value)
		case op.Kind == storage.OpDelete:
			kept.Delete(op.Key)
		case keys.Compare(op.Value, limit) > 0:
			kept.DeleteRange(op.Key, limit)
		default:
			kept.DeleteRange(op.Key, op.Value)
		}
	}
	return kept
}

// askForShorterSnapshot tells the sender of a range snapshot where the range other begins, if that is inside the
// snapshot. In that case the sender has not applied the split at that key, and may need this replica's acknowledgement
// before it can.
func (r *replica) askForShorterSnapshot(h *internalpb.SnapshotHeader, other proto.RangeID) {
	state := &internalpb.RangeState{}
	found, err := getProto(r.c.cfg.Reader, keys.Local(other, keys.KindApplied), state)
	if err != nil {
		r.c.fail(fmt.Errorf("read the state of range %d: %w", other, err))
		return
	}
	end := snapshotEnd{state.Desc.GetStart(), state.Desc.GetEpoch().GetVersion()}
	if found && end.shortens(h.State) {
		m := r.sendTo(h.Message.FromReplica, h.Message.FromStore)
		m.SnapshotEnd, m.SnapshotEndVersion = end.key, end.version
	}
}

// shortenSnapshots handles the message of askForShorterSnapshot.
func (r *replica) shortenSnapshots(store uint64, end snapshotEnd) {
	if !r.leads() || replicaOnStore(r.state.Desc, store) == nil {
		return
	}
	if r.overlap.snapshotEnds == nil {
		r.overlap.snapshotEnds = map[uint64]snapshotEnd{}
	}
	r.overlap.snapshotEnds[store] = end
}
