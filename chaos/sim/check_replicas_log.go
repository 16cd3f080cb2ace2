package sim

import (
	"errors"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// matchEvery limits the cost of comparing logs: on a follower, only entries whose index is a multiple of it are
// compared. On a leader, every entry is compared.
const matchEvery = 3

// checkLog checks the log of a replica whose status has changed from prev to st.
func (o *replicaChecker) checkLog(s *store, prev, st *replica.Status) {
	id := st.Range
	if st.Leads && st.Term > o.terms[id] {
		o.terms[id] = st.Term
		if st.LastIndex < o.committed[id] {
			o.c.k.failCheck(Completeness,
				"store %d leads range %d in term %d with last index %d; %d was committed",
				s.id, id, st.Term, st.LastIndex, o.committed[id])
		}
	}
	if st.Commit < prev.Commit {
		o.c.k.failCheck(CommitForward, "store %d: the commit index of range %d went back from %d to %d",
			s.id, id, prev.Commit, st.Commit)
	}
	o.committed[id] = max(o.committed[id], st.Commit)
	// Only applied entries are compared: at an index that is committed but not applied, the engine may still hold a stale
	// entry that is about to be overwritten.
	for i := max(prev.Applied+1, st.FirstIndex); i <= st.Applied; i++ {
		if i%matchEvery == 0 || st.Leads {
			o.compareEntry(s, st, i)
		}
	}
}

// compareEntry compares an entry with the same entry of other replicas. Truncated entries are skipped.
func (o *replicaChecker) compareEntry(s *store, st *replica.Status, index uint64) {
	v, err := s.engine.Get(keys.LogEntry(st.Range, index))
	if errors.Is(err, storage.ErrNotFound) {
		return
	}
	if o.compareHash(s, hashKey{LogMatching, st.Range, index}, xxhash.Sum64(must(v, err))) {
		o.c.count("comparisons of log entries")
	} else {
		o.checkTerm(st, v)
	}
}

// checkTerm fails the run if the encoded entry holds a write that was evaluated in a term other than the entry's.
func (o *replicaChecker) checkTerm(st *replica.Status, entry []byte) {
	e, cmd := &raftpb.Entry{}, &internalpb.Command{}
	if gproto.Unmarshal(entry, e) != nil || e.GetType() != raftpb.EntryNormal ||
		gproto.Unmarshal(e.GetData(), cmd) != nil {
		return // not a command; the core itself reports damaged entries
	}
	if (cmd.GetWrite() != nil || cmd.GetWrites() != nil) && cmd.EvalTerm != e.GetTerm() {
		o.c.k.failCheck(EvalTerm, "range %d: entry %d of term %d has a write from term %d",
			st.Range, e.GetIndex(), e.GetTerm(), cmd.EvalTerm)
	}
}
