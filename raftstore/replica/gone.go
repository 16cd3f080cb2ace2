package replica

import (
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// askAfterTimeouts is the number of election timeouts without a leader after which a replica asks whether it is still a
// member. It asks again after each further askAfterTimeouts timeouts.
const askAfterTimeouts = 5

// askWhetherGone asks every other known replica whether this replica has been removed from the range. A replica that
// was removed while its store was down would otherwise never find out. The question is an empty RaftMessage, which
// answerIfGone answers. Vote requests could not serve this purpose, because a learner never sends any. If the
// asking replica is still a member but has an older membership, the answer is a LastApplied (see learnMembership).
func (r *replica) askWhetherGone() {
	ask := func(replicaID, store uint64) {
		if replicaID != uint64(r.replicaID) {
			r.sendTo(replicaID, store)
		}
	}
	for _, p := range r.state.Desc.GetReplicas() {
		ask(p.ReplicaId, p.StoreId)
	}
	for _, id := range slices.Sorted(maps.Keys(r.senderStores)) {
		if d := r.state.Desc; d == nil || replicaByID(d, id) == nil {
			ask(id, r.senderStores[id])
		}
	}
}

// answerIfGone checks whether the sender of m was removed from the range. If so, it answers with a Gone message and
// returns true. It uses the descriptor in the engine, so the removal is committed and the answer is final. It returns
// false if the sender has a newer descriptor.
func (r *replica) answerIfGone(m *internalpb.RaftMessage) bool {
	d := r.stored.Desc
	if d == nil || m.FromReplica >= d.NextReplicaId || replicaByID(d, m.FromReplica) != nil ||
		m.EpochConf > d.Epoch.Conf {
		return false
	}
	if fault.Buggify("forget-to-tell-gone") {
		return true
	}
	r.sendTo(m.FromReplica, m.FromStore).Gone = &internalpb.Gone{NextReplicaId: m.FromReplica + 1}
	return true
}

// scheduleRemoval marks the replica for removal. next is the smallest replica id of the range that this store may host
// afterwards.
func (r *replica) scheduleRemoval(next uint64) {
	if r.tombstone == 0 {
		r.failProposals()
		r.failReads()
	}
	r.tombstone, r.statusDirty = max(r.tombstone, next), true
	r.publish() // stop serving reads before the data is deleted
	r.c.markDirty(r)
}

// maybeDestroy removes a replica that is scheduled for removal, once none of its writes is in flight. One batch deletes
// all its data and writes the tombstone (I3).
func (r *replica) maybeDestroy() {
	if len(r.logWrites) > 0 || r.applyInFlight > 0 || r.preparing || r.retiring || r.installing {
		return
	}
	if r.snapshot != nil {
		r.c.eff.Dropped = append(r.c.eff.Dropped, r.snapshot.id)
		r.snapshot = nil
	}
	r.c.leaving[r.id] = true
	r.c.drop(r)
	if r.absorber != 0 { // the left-hand replica removes this one, and keeps the data
		r.c.eff.Handoffs = append(r.c.eff.Handoffs, Handoff{Kind: HandoffRetired, To: r.absorber, From: r.id})
		return
	}
	b, ack := &r.c.eff.Apply.Batch, applyAck{r: r, removed: true}
	if r.initialised() {
		deleteHeld(b, r.state)
	}
	if r.retired != nil {
		deleteHeld(b, r.retired)
		ack.absorbed = r.buryRetired(b)
	}
	tombstone := &internalpb.Tombstone{NextReplicaId: r.tombstone}
	tombstone.Start, tombstone.Version = r.whereabouts()
	if err := bury(b, r.id, tombstone); err != nil {
		r.c.fail(err)
		return
	}
	r.applyInFlight++
	r.c.nextApplyAcks = append(r.c.nextApplyAcks, ack)
}

// bury adds to b the replacement of a range's local records by a tombstone.
func bury(b *storage.Batch, id proto.RangeID, tombstone *internalpb.Tombstone) error {
	b.DeleteRange(keys.LocalSpan(id))
	return setProto(b, keys.Local(id, keys.KindTombstone), tombstone)
}

// finishLeaving is called when the engine has the tombstone of a range in Core.leaving.
func (c *Core) finishLeaving(id proto.RangeID) {
	delete(c.leaving, id)
	c.changed[id] = true
	c.eff.Statuses = append(c.eff.Statuses, Status{Range: id, Removed: true})
}

// readTombstone returns the tombstone of a range, which is empty if the engine has none. If the read fails, the core
// stops, and none of its effects is carried out.
func (c *Core) readTombstone(id proto.RangeID) *internalpb.Tombstone {
	t := &internalpb.Tombstone{}
	if _, err := getProto(c.cfg.Reader, keys.Local(id, keys.KindTombstone), t); err != nil {
		c.fail(fmt.Errorf("read the tombstone of range %d: %w", id, err))
	}
	return t
}
