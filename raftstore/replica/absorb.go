package replica

import (
	"errors"
	"fmt"
	"math"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file removes the replicas of a range that has merged into its left-hand neighbour (I22). Usually the left-hand
// replica on the same store absorbs such a replica, and takes over its data. It first retires the replica: it has the
// replica's core stop it, which changes nothing on the disk. Then one write removes the records of the retired replica
// and widens the left-hand one. That write applies COMMIT, or installs a range snapshot from after COMMIT.

// Merged is the NextReplicaId in the tombstone and in the Gone messages of a range that has merged into another. No
// replica id is that high, so the range never comes back.
const Merged = math.MaxUint64

// retireRight reports whether the right-hand replica of the attempt is retired, and starts to retire it otherwise. The
// caller must know that the merge is committed.
func (r *replica) retireRight() bool {
	if r.retired == nil && !r.retiring {
		r.retiring = true
		r.c.eff.Handoffs = append(r.c.eff.Handoffs,
			Handoff{Kind: HandoffRetire, To: proto.RangeID(r.state.Merge.Right.RangeId), From: r.id})
	}
	return r.retired != nil
}

// retire handles a HandoffRetire. maybeDestroy answers it, once none of the replica's writes is in flight.
func (c *Core) retire(h Handoff) {
	r := c.replicas[h.To]
	if r == nil || r.tombstone != 0 {
		c.fail(fmt.Errorf("range %d has merged into range %d, but this store has lost its replica", h.To, h.From))
		return
	}
	r.absorber = h.From
	r.scheduleRemoval(Merged)
}

// rightRetired handles a HandoffRetired.
func (r *replica) rightRetired(h Handoff) {
	right, err := ReadState(r.c.cfg.Reader, h.From)
	if err == nil && !isFrozenFor(right, uint64(r.id), r.state.Merge.GetAttempt()) {
		err = fmt.Errorf("range %d has merged into range %d, but its replica is not frozen", h.From, r.id)
	}
	if err != nil {
		r.c.fail(err)
		return
	}
	r.retiring, r.retired = false, right
	r.runApplies()
	r.c.markDirty(r)
}

// absorbRight adds the removal of the retired replica to the ApplyStep, without its data. It returns that replica's
// range, or 0 if the core has failed.
//
// A replica that was removed from its range may have yielded keys (I20), and may still find the merge in its log. It
// then keeps only the data up to the first gap.
func (r *replica) absorbRight() proto.RangeID {
	b := &r.c.eff.Apply.Batch
	if len(r.state.HeldEnd) > 0 {
		deleteHeld(b, r.retired)
	} else {
		r.state.HeldEnd = r.retired.HeldEnd
	}
	r.state.Quarantined = r.state.Quarantined || r.retired.Quarantined
	return r.buryRetired(b)
}

// buryRetired adds to b the replacement of the retired replica's records by a permanent tombstone. It returns that
// replica's range, or 0 if the core has failed.
func (r *replica) buryRetired(b *storage.Batch) proto.RangeID {
	id := proto.RangeID(r.retired.Desc.RangeId)
	r.retired, r.overlap.snapshotEnds = nil, nil
	if err := bury(b, id, &internalpb.Tombstone{NextReplicaId: Merged}); err != nil {
		r.c.fail(err)
		return 0
	}
	return id
}

// finishAbsorption is called when the engine has the write that removes the retired replica of right. s is the state of
// the left-hand replica in that write, or nil if the write removes both replicas.
func (r *replica) finishAbsorption(right proto.RangeID, s *internalpb.RangeState) {
	if s == nil {
		r.c.cfg.Spans.Remove(right)
	} else {
		_, end := HeldSpan(s)
		r.c.cfg.Spans.Merge(r.id, right, end)
	}
	r.c.eff.Handoffs = append(r.c.eff.Handoffs, Handoff{Kind: HandoffAbsorbed, To: right, From: r.id})
}

// skipsMerge reports whether a range snapshot with the state s is from after a merge that this replica has not applied.
// Such a snapshot always names the merge, because the range keeps RangeState.Merge until all its replicas have it.
func (r *replica) skipsMerge(s *internalpb.RangeState) bool {
	m := r.state.Merge
	return m.GetPhase() == preparing && inPhase(s, m.Attempt, merged)
}

// prepareToSkipMerge returns "" if the replica can take a range snapshot for which skipsMerge is true, and the reason
// otherwise.
func (r *replica) prepareToSkipMerge(s *internalpb.RangeState) (refusal string) {
	switch {
	case !r.retireRight():
		return "the replica of the merged range must stop first"
	case len(r.state.HeldEnd)+len(r.retired.HeldEnd)+len(s.HeldEnd) > 0:
		return "the merged range has split since the range snapshot was made"
	}
	fault.Reached("snapshot-skips-merge")
	return ""
}

// removeMerged removes a replica whose range is known to have merged into another, unless the left-hand replica on this
// store may still apply that merge and needs the data.
//
// The left-hand replica has had BEGIN on its disk since before the merge was committed. So if the engine shows it in no
// such phase, it was removed from this store, and a later incarnation starts from a range snapshot.
func (r *replica) removeMerged() {
	if f := r.stored.Freeze; f != nil {
		left, err := ReadState(r.c.cfg.Reader, proto.RangeID(f.LeftRangeId))
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			r.c.fail(err)
			return
		}
		if err == nil && inPhase(left, f.Attempt, preparing) {
			fault.Reached("frozen-replica-kept")
			r.c.eff.Handoffs = append(r.c.eff.Handoffs,
				Handoff{Kind: HandoffWake, To: proto.RangeID(f.LeftRangeId), From: r.id})
			return
		}
	}
	fault.Reached("merged-replica-removed")
	r.scheduleRemoval(Merged)
}

// answerIfMerged sends a Gone message to the sender of m, if its range has merged into another.
func (c *Core) answerIfMerged(m *internalpb.RaftMessage) {
	if m.FromStore != 0 && c.readTombstone(proto.RangeID(m.RangeId)).NextReplicaId == Merged {
		c.eff.Messages = append(c.eff.Messages, &internalpb.RaftMessage{
			RangeId: m.RangeId, FromStore: m.ToStore, FromReplica: m.ToReplica,
			ToStore: m.FromStore, ToReplica: m.FromReplica, Gone: &internalpb.Gone{NextReplicaId: Merged}})
	}
}
