package replica

import (
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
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
	if len(r.logWrites) > 0 || r.applyInFlight > 0 || r.preparing || r.installing {
		return
	}
	if r.snapshot != nil {
		r.c.eff.Dropped = append(r.c.eff.Dropped, r.snapshot.id)
		r.snapshot = nil
	}
	b := &r.c.eff.Apply.Batch
	if r.initialised() {
		b.DeleteRange(keys.DataSpan(HeldSpan(r.state)))
	}
	lower, upper := keys.LocalSpan(r.id)
	b.DeleteRange(lower, upper)
	tombstone := &internalpb.Tombstone{NextReplicaId: r.tombstone}
	if err := setProto(b, keys.Local(r.id, keys.KindTombstone), tombstone); err != nil {
		r.c.fail(err)
		return
	}
	r.applyInFlight++
	r.c.leaving[r.id] = true
	r.c.nextApplyAcks = append(r.c.nextApplyAcks, applyAck{r: r, removed: true})
	r.c.drop(r)
}
