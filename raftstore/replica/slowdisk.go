package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file tracks a replica's log writes in flight, and detects when this store's disk lags behind the disks of the
// other replicas (ADR 0011).

// logWrite is one replica's part of a LogStep in flight.
type logWrite struct {
	bytes int    // the size of its entries in memory
	last  uint64 // the index of its last entry; 0 if it has no entries or installs a snapshot
	// behindSince is the value of replica.ticks when this replica first saw that the others had stored the entry at
	// index last (storedElsewhere). It is 0 until then.
	behindSince int
}

// beginLogWrite records a log write that was put into a LogStep. Log writes end in the order in which they began.
// install is true if the write installs a range snapshot. Such a write may take long, and never counts as overdue.
func (r *replica) beginLogWrite(entries []*raftpb.Entry, install bool) {
	w := logWrite{bytes: entriesBytes(entries)}
	if n := len(entries); n > 0 && !install {
		w.last = entries[n-1].GetIndex()
	}
	r.logWrites = append(r.logWrites, w)
}

// storedElsewhere returns the index up to which the other replicas have stored the log. Normally that is the commit
// index. But while a voter is silent, a quorum may need the leader itself, so a slow disk on the leader also holds back
// the commit index. In that case a leader returns the greater of the commit index and the index that all answering
// voters have stored. A leadership transfer can help even then, because the new leader may be able to reach the silent
// voter.
func (r *replica) storedElsewhere(commit uint64) uint64 {
	if !r.leads() {
		return commit
	}
	var matches []uint64 // of the answering voters
	silent := false
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		switch p := replicaByID(r.state.Desc, id); {
		case id == uint64(r.replicaID) || p.GetRole() == internalpb.ReplicaRole_LEARNER:
		case r.c.pair(p.GetStoreId()).Silent:
			silent = true
		default:
			matches = append(matches, pr.Match)
		}
	})
	if !silent || len(matches) == 0 {
		return commit
	}
	return max(commit, slices.Min(matches))
}

// lastOverdueIndex returns the index of the last entry that the other replicas have had for at least OverdueTicks and
// that is still not on this store's disk; 0 if there is none. othersIndex is the result of storedElsewhere. The time
// counts only from the moment at which the others have the entry, so no entry is overdue if all disks are equally slow.
func (r *replica) lastOverdueIndex(othersIndex uint64) (last uint64) {
	for i := range r.logWrites {
		w := &r.logWrites[i]
		switch {
		case w.last == 0 || w.last > othersIndex:
		case w.behindSince == 0:
			w.behindSince = r.ticks
		case r.ticks-w.behindSince >= r.c.cfg.OverdueTicks:
			last = max(last, w.last)
		}
	}
	return last
}

// watchDisk sets Effects.SlowDisk if entries are overdue on this store's disk. If this replica leads the range,
// watchDisk then also transfers leadership to a follower: a leader cannot apply an entry before it is on its own disk,
// so its clients would wait although the other replicas have stored the entry.
func (r *replica) watchDisk() {
	if len(r.logWrites) == 0 || r.c.cfg.OverdueTicks == 0 {
		return
	}
	st := r.node.BasicStatus()
	last := r.lastOverdueIndex(r.storedElsewhere(st.HardState.GetCommit()))
	if last == 0 {
		return
	}
	r.c.eff.SlowDisk = true
	if !r.leads() || st.LeadTransferee != raft.None {
		return
	}
	if r.tryNextSuccessor(last) {
		fault.Reached("left-slow-disk")
	}
}

// AwaitsQuorum reports whether the range's log has entries that are not known to be committed.
func (c *Core) AwaitsQuorum(id proto.RangeID) bool {
	r := c.replicas[id]
	return r != nil && r.initialised() && r.node.BasicStatus().HardState.GetCommit() < r.log.last
}
