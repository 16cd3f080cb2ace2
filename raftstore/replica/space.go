package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file handles stores that are low on disk space: they have less free space than they must keep in reserve. Such a
// store sets LowDisk in its raft messages. The leader of each range, except the system range, then decides as follows
// (I12):
//
//   - While the voters with disk space are a quorum and keep up with the log, the leader sends neither entries nor
//     range snapshots to replicas on stores that are low on space. Raft treats the withheld messages as lost.
//   - When the voters with disk space are too few for a quorum, the range takes no new data (Status.FullDisks). Other
//     writes, such as deletions, go to all replicas.
//   - A store that has missed a split cannot serve the right-hand side until it has caught up on the left-hand side
//     (I7), or has room for a range snapshot (I20). So if the right-hand side needs the store, the left-hand side
//     withholds nothing from it either.

// lagTimeoutsMax is a grace period, in election timeouts. It applies when a quorum of voters has disk space, but too
// few of those voters keep up with the log. The range accepts new data during this period, which is long enough for a
// node to restart.
const lagTimeoutsMax = 5

// SetLowDisk records whether this store has less free disk space than its reserve.
func (c *Core) SetLowDisk(low bool) { c.noteDisk(c.cfg.Store, low) }

// noteDisk records whether a store is low on disk space. A change wakes the ranges with a replica on that store.
func (c *Core) noteDisk(store proto.StoreID, low bool) {
	if low == c.lowDisks[store] {
		return
	}
	if low {
		c.lowDisks[store] = true
	} else {
		delete(c.lowDisks, store)
	}
	for _, id := range c.order {
		if r := c.replicas[id]; r.initialised() && replicaOnStore(r.state.Desc, uint64(store)) != nil {
			r.wake()
		}
	}
}

// space holds the leader's decisions about replicas with little disk space. updateSpace recomputes it at each tick;
// noteLeadership resets it. On followers, withhold is false and fullDisks is nil.
type space struct {
	// withhold is true while entries and range snapshots are withheld from stores that are low on space.
	withhold bool
	// fullDisks is Status.FullDisks. It is nil while withhold is true.
	fullDisks []proto.StoreID
	// lagTicks counts the ticks during which a quorum has disk space, but too few of those voters keep up with the log.
	// It is reset when enough of them have caught up.
	lagTicks int
	// updateSpace samples the last index of the log once per election timeout. latestEnd is the newest sample, and
	// previousEnd the sample before it. A replica keeps up with the log if it has acknowledged all entries up to
	// previousEnd.
	previousEnd, latestEnd uint64
	// exemptUntil maps a store to the value of Core.ticks before which nothing is withheld from it (stopWithholding).
	exemptUntil map[uint64]int
}

// updateSpace recomputes r.space.
func (r *replica) updateSpace() {
	s := &r.space
	if r.ticks%r.c.cfg.ElectionTicks == 0 {
		s.previousEnd, s.latestEnd = s.latestEnd, r.log.last
	}
	was := s.fullDisks
	s.withhold, s.fullDisks = false, nil
	if len(r.c.lowDisks) == 0 {
		s.lagTicks = 0
	}
	if len(r.c.lowDisks) > 0 && r.leads() && !r.isSystem() {
		switch {
		case quorum(r.state.Desc, r.keepingUp()):
			s.withhold, s.lagTicks = true, 0
		case quorum(r.state.Desc, r.hasSpace) && s.lagTicks < lagTimeoutsMax*r.c.cfg.ElectionTicks:
			s.lagTicks++
		default:
			s.fullDisks = r.lowVoters()
		}
	}
	if !slices.Equal(was, s.fullDisks) {
		fault.Sometimes("no-space-for-new-data", s.fullDisks != nil)
		r.statusDirty = true
	}
}

// isSystem reports whether the range begins in the system tenant's data. Low disk space never stops writes to it.
func (r *replica) isSystem() bool {
	start := r.state.Desc.GetStart()
	return len(start) < keys.TenantLength || keys.TenantOf(start) == proto.SystemTenant
}

func (r *replica) hasSpace(p *internalpb.Replica) bool {
	return !r.c.lowDisks[proto.StoreID(p.StoreId)]
}

// keepingUp returns a function that reports whether a replica has disk space, is not on a silent store, and keeps up
// with the log.
func (r *replica) keepingUp() func(*internalpb.Replica) bool {
	var caughtUp []uint64
	for _, p := range r.progress() {
		if p.Match >= r.space.previousEnd {
			caughtUp = append(caughtUp, p.ReplicaId)
		}
	}
	return func(p *internalpb.Replica) bool {
		return r.hasSpace(p) && !r.c.pair(p.StoreId).Silent && slices.Contains(caughtUp, p.ReplicaId)
	}
}

// quorum reports whether the voters for which ok is true are a quorum. In a joint configuration they must be a majority
// of both the old and the new voters.
func quorum(d *internalpb.Descriptor, ok func(*internalpb.Replica) bool) bool {
	var all, have [2]int // [0]: among the old voters, [1]: among the new voters
	for _, p := range d.Replicas {
		leaves := p.Role == internalpb.ReplicaRole_VOTER_OUTGOING
		votes := [2]bool{leaves || p.Role == internalpb.ReplicaRole_VOTER, staysVoter(p)}
		counts := ok(p)
		for set, in := range votes {
			if in {
				all[set]++
			}
			if in && counts {
				have[set]++
			}
		}
	}
	return have[0] > all[0]/2 && have[1] > all[1]/2
}

// lowVoters returns the stores of the range's voters that are low on disk space.
func (r *replica) lowVoters() (stores []proto.StoreID) {
	for _, p := range r.state.Desc.Replicas {
		if p.Role != internalpb.ReplicaRole_LEARNER && !r.hasSpace(p) {
			stores = append(stores, proto.StoreID(p.StoreId))
		}
	}
	return stores
}

// withholds reports whether the leader currently withholds entries and range snapshots from a store.
func (r *replica) withholds(store uint64) bool {
	s := &r.space
	return s.withhold && r.c.lowDisks[proto.StoreID(store)] && r.c.ticks >= s.exemptUntil[store]
}

// mustCatchUp reports whether a store should catch up even if it is low on disk space: either this range has too few
// other voters that keep up, or another range has asked for it (stopWithholding).
func (r *replica) mustCatchUp(store uint64) bool {
	s := &r.space
	return s.fullDisks != nil || s.lagTicks > 0 || r.c.ticks < s.exemptUntil[store]
}

// askForLog asks the leader to stop withholding entries. The replica's span blocks a range snapshot that another range
// needs for its quorum. Each further offer of that snapshot repeats the request.
func (r *replica) askForLog() {
	if store := r.storeOf(r.raftStatus.Lead); store != 0 && !r.leads() {
		r.sendTo(r.raftStatus.Lead, store).NeedsLog = true
	}
}

// stopWithholding handles the request of askForLog. It exempts the store for an election timeout.
func (r *replica) stopWithholding(store uint64) {
	if r.space.exemptUntil == nil {
		r.space.exemptUntil = map[uint64]int{}
	}
	r.space.exemptUntil[store] = r.c.ticks + r.c.cfg.ElectionTicks
}

// withholdMessage reports whether a message must be dropped because its receiver is low on disk space. It reports a
// dropped range snapshot to raft as failed. Dropping is safe: raft counts an entry for a replica only after the
// replica's own acknowledgement (I12).
func (r *replica) withholdMessage(m *raftpb.Message) bool {
	if !r.withholds(r.storeOf(m.GetTo())) {
		return false
	}
	switch entries := m.GetEntries(); {
	case m.GetType() == raftpb.MsgSnap:
		r.node.ReportSnapshot(m.GetTo(), raft.SnapshotFailure)
		return true
	case m.GetType() == raftpb.MsgApp && len(entries) > 0:
		fault.Reached("entries-withheld")
		return true
	}
	return false
}
