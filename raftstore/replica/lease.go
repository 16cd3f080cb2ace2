package replica

import (
	"maps"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/support"
)

// This file has the leader's side of leases, and promise.go the follower's. A follower promises neither to vote nor to
// campaign while its store supports the leader's store. Once a quorum has promised, no other replica can become leader,
// so the leader may answer reads without asking the followers (I15).

// promises maps the ids of followers to the epochs of support for which they have made their promise. The map is
// copied, never modified, because statuses share it.
type promises map[uint64]support.Epoch

// Leased reports whether the replica has a lease at the given time. The caller must read the clock first, and then
// fetch the Status and the support.View, so that both reflect every change up to that time. now is in nanoseconds, on
// the clock of package support.
func (s *Status) Leased(v *support.View, now int64) bool {
	return s.mayLease && quorum(s.Descriptor, func(p *internalpb.Replica) bool {
		return p.ReplicaId == uint64(s.Replica) ||
			v.Holds(proto.StoreID(p.StoreId), s.promises[p.ReplicaId], now)
	})
}

// mayLease reports whether this replica is eligible for a lease. To hold a lease, it also needs the promises of a
// quorum, which Status.Leased checks.
//
// A leadership transfer ends the lease for the rest of the term, even if the transfer seems to have failed. The message
// that tells the successor to campaign may still arrive, and followers then vote for the successor despite their
// promises. A change of the descriptor suspends the lease until the change is in the engine, because after a split
// another store may lead the right-hand side before this store has applied the split.
func (r *replica) mayLease() bool {
	term := r.currentTerm()
	return r.leads() && r.tombstone == 0 && !r.state.Quarantined && r.stored.AppliedTerm == term &&
		r.transferTerm != term && r.changeID == 0 && r.stored.Desc == r.state.Desc && r.state.Freeze == nil
}

// notePromise records the promise in a follower's response.
func (r *replica) notePromise(m *internalpb.RaftMessage, rm *raftpb.Message) {
	epoch := support.Epoch(m.PromisedEpoch)
	if epoch == 0 || epoch == r.promises[m.FromReplica] ||
		!r.leads() || rm.GetTerm() != r.currentTerm() {
		return
	}
	next := promises{}
	maps.Copy(next, r.promises)
	next[m.FromReplica] = epoch
	r.promises, r.statusDirty = next, true
}

// hasPromised reports whether p is this leader, or a follower whose promise is still in force according to
// Core.support.
func (r *replica) hasPromised(p *internalpb.Replica) bool {
	epoch := r.promises[p.GetReplicaId()]
	return p.GetReplicaId() == uint64(r.replicaID) ||
		epoch != 0 && epoch == r.c.pair(p.GetStoreId()).Received
}

// watchSupport requests support from each follower's store that has not been asked yet. It also recomputes r.cutOff,
// and fails the pending reads if the leader is cut off.
func (r *replica) watchSupport() {
	for _, p := range r.state.Desc.Replicas {
		if p.ReplicaId != uint64(r.replicaID) && !r.c.pair(p.StoreId).Requested {
			r.c.eff.Supporters = append(r.c.eff.Supporters, proto.StoreID(p.StoreId))
		}
	}
	r.cutOff = !quorum(r.state.Desc, func(p *internalpb.Replica) bool {
		return !r.c.pair(p.StoreId).Silent
	})
	if r.cutOff {
		r.failReads()
	}
}

// leaderHint returns the replica that a refused caller should try next. 0: not known.
func (r *replica) leaderHint() proto.ReplicaID {
	if r.cutOff {
		return 0
	}
	return proto.ReplicaID(r.raftStatus.Lead)
}

// transferRetryTimeouts is the number of election timeouts between the start of a failed transfer and the next attempt.
// A range takes no writes during an attempt, which lasts up to one election timeout.
const transferRetryTimeouts = 5

// needsNewTerm reports whether a leadership transfer has disabled the lease for this term (see mayLease), and the range
// has another voter that could start a new term.
func (r *replica) needsNewTerm() bool {
	return r.transferTerm == r.currentTerm() && Voters(r.state.Desc) > 1
}

// retryTransfer retries a failed leadership transfer. The failed attempt has disabled the lease for the rest of the
// term (see mayLease), so the range needs a new term to get a lease again.
func (r *replica) retryTransfer() {
	if r.needsNewTerm() && r.ticks-r.transferTick >= transferRetryTimeouts*r.c.cfg.ElectionTicks {
		if r.tryNextSuccessor(r.stored.AppliedIndex) {
			fault.Reached("transfer-for-lease")
		}
	}
}

// answerInquiry answers a follower that asks whether its leader still leads (inquire). r is the addressed replica, or
// nil if this store does not have it any more. If r leads, it answers with its next heartbeat. Otherwise the answer
// releases the follower from its promise. That is safe, because a former leader never leads again in the same term
// (I17).
func (c *Core) answerInquiry(r *replica, m *internalpb.RaftMessage) {
	if r != nil {
		c.markDirty(r)
		if r.node.BasicStatus().RaftState == raft.StateLeader {
			r.heartbeatDue = true
			return
		}
	}
	c.eff.Messages = append(c.eff.Messages, &internalpb.RaftMessage{
		RangeId: m.RangeId, FromStore: m.ToStore, FromReplica: m.ToReplica,
		ToStore: m.FromStore, ToReplica: m.FromReplica, Release: m.Inquiry})
}
