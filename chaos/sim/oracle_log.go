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

// logOracle checks the logs of all replicas:
//
//   - committed entries are the same on all replicas, as read back from their engines
//   - the leader of a new term has every entry committed before
//   - a write is in the log with the term in which it was evaluated
//   - the commit index never goes back while a process lives
type logOracle struct {
	c       *cluster
	entries map[[2]uint64]seen   // range, index: hash of the committed entry
	commits map[[2]uint64]uint64 // store, range: newest commit index since the last crash
	looked  map[[2]uint64]uint64 // store, range: entries up to here were compared
	known   map[uint64]uint64    // range: the greatest commit index of any replica
	terms   map[uint64]uint64    // range: the greatest term with a leader
}

// matchEvery is the distance between the checked entries of a follower. On a leader every entry is checked.
const matchEvery = 3

func newLogOracle(c *cluster) *logOracle {
	return &logOracle{c: c, entries: map[[2]uint64]seen{}, commits: map[[2]uint64]uint64{},
		looked: map[[2]uint64]uint64{}, known: map[uint64]uint64{}, terms: map[uint64]uint64{}}
}

// forget drops the indexes of a replica that was removed, or whose store crashed.
func (o *logOracle) forget(place [2]uint64) {
	delete(o.commits, place)
	delete(o.looked, place)
}

func (o *logOracle) reborn(s *store) {
	for place := range o.commits {
		if place[0] == uint64(s.id) {
			o.forget(place)
		}
	}
}

func (o *logOracle) status(s *store, st *replica.Status) {
	id := uint64(st.Range)
	if st.Leads && st.Term > o.terms[id] {
		o.terms[id] = st.Term
		if st.LastIndex < o.known[id] {
			o.c.k.broken(Completeness,
				"store %d leads range %d in term %d with last index %d; %d was committed",
				s.id, id, st.Term, st.LastIndex, o.known[id])
		}
	}
	place := [2]uint64{uint64(s.id), id}
	was := o.commits[place]
	if st.Commit < was {
		o.c.k.broken(CommitForward, "store %d: the commit index of range %d went back from %d to %d",
			s.id, id, was, st.Commit)
	}
	o.commits[place] = st.Commit
	o.known[id] = max(o.known[id], st.Commit)
	// Only applied entries are compared: the engine may still hold an older entry at a committed index.
	from := max(o.looked[place]+1, st.FirstIndex)
	o.looked[place] = st.Applied
	for i := from; i <= st.Applied; i++ {
		if i%matchEvery == 0 || st.Leads {
			o.match(s, st, i)
		}
	}
}

// match compares an entry with the same entry of other replicas. Truncated entries are skipped.
func (o *logOracle) match(s *store, st *replica.Status, index uint64) {
	v, err := s.engine.Get(keys.LogEntry(st.Range, index))
	if errors.Is(err, storage.ErrNotFound) {
		return
	}
	if err != nil {
		o.c.k.broken(LogMatching, "store %d: read entry %d of range %d: %w", s.id, index, st.Range, err)
		return
	}
	place := [2]uint64{uint64(st.Range), index}
	hash := xxhash.Sum64(v)
	was, ok := o.entries[place]
	if !ok {
		o.entries[place] = seen{hash, s.id, o.c.k.now}
		o.checkTerm(st, v)
		return
	}
	o.c.count.matched++
	if was.hash != hash {
		o.c.k.broken(LogMatching,
			"range %d, entry %d: store %d differs from what store %d had at %.6fs",
			st.Range, index, s.id, was.store, float64(was.at)/1e9)
	}
}

// checkTerm fails the run if an encoded entry has a write that was evaluated in another term.
func (o *logOracle) checkTerm(st *replica.Status, entry []byte) {
	e, cmd := &raftpb.Entry{}, &internalpb.Command{}
	if gproto.Unmarshal(entry, e) != nil || e.GetType() != raftpb.EntryNormal ||
		gproto.Unmarshal(e.GetData(), cmd) != nil {
		return // not a command; the core itself reports damaged entries
	}
	if cmd.GetWrite() != nil && cmd.EvalTerm != e.GetTerm() {
		o.c.k.broken(EvalTerm, "range %d: entry %d of term %d has a write from term %d",
			st.Range, e.GetIndex(), e.GetTerm(), cmd.EvalTerm)
	}
}
