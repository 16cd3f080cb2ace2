package txn

import (
	"context"
	"slices"
	"sync"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// A lane holds the writes of one tenant. With many tenants, each group is small, and the cost of its log entry would
// exceed that of its writes. So while a range has sharedEntriesMax entries of small groups in flight, further small groups
// gather, and become one entry when one of those ends. Groups in flight hold their latches, so their keys are disjoint
// and their order in the entry does not matter. All get the outcome of the entry.

const (
	// sharedEntriesMax applies once a range has small groups of several tenants in flight. A tenant alone has at most
	// groupsMax, and never waits.
	sharedEntriesMax = 2
	// A group is small up to these limits. A larger one is worth an entry of its own.
	smallGroupWrites = 8
	smallGroupBytes  = 32 << 10
	// sharedBytesMax bounds the batches of one shared entry.
	sharedBytesMax = 256 << 10
)

// sharedEntries has the state of each range with small groups in flight.
type sharedEntries struct {
	mu      sync.Mutex
	byRange map[proto.RangeID]*rangeEntries
}

type rangeEntries struct {
	inFlight int            // entries that were proposed and have no outcome yet
	tenant   uint32         // of the first entry
	mixed    bool           // another tenant has followed
	gathered []*sharedEntry // entries that wait for one of those to end, the oldest first
}

// sharedEntry is a log entry that groups can join until it is proposed. The first group's goroutine proposes it.
type sharedEntry struct {
	epoch, term uint64 // under which all its groups were evaluated
	writes      []*internalpb.WriteCommand
	bytes       int
	turn        chan struct{} // capacity 1: the entry may be proposed; writes does not change afterwards
	done        chan struct{} // closed when err is set
	err         error
}

// propose replicates the command of a group, and returns as Engine.Propose does.
func (e *Executor) propose(ctx context.Context, id proto.RangeID, g *group, cmd *internalpb.Command) error {
	if g.ownEntry || len(g.writes) > smallGroupWrites || len(cmd.GetWrite().Batch) > smallGroupBytes ||
		!e.cfg.ClusterVersion.Open(version.SharedEntries) {
		return e.cfg.Engine.Propose(ctx, id, cmd)
	}
	entry, first := e.shared.join(id, cmd)
	// ctx never ends, and the waits are bounded because Engine.Propose is.
	if entry != nil && !first {
		_ = e.cfg.Wait.Await(ctx, entry.done)
		return entry.err
	}
	defer e.shared.leave(id)
	if entry == nil {
		return e.cfg.Engine.Propose(ctx, id, cmd)
	}
	_ = e.cfg.Wait.Await(ctx, entry.turn)
	if len(entry.writes) > 1 {
		fault.Reached("tenants-share-an-entry")
		cmd.Kind = &internalpb.Command_Writes{Writes: &internalpb.WritesCommand{Writes: entry.writes}}
	}
	entry.err = e.cfg.Engine.Propose(ctx, id, cmd)
	close(entry.done)
	return entry.err
}

// join adds a command to a gathered entry. first is true if the entry is new. The entry is nil if the command may be
// proposed at once.
func (s *sharedEntries) join(id proto.RangeID, cmd *internalpb.Command) (entry *sharedEntry, first bool) {
	w, early := cmd.GetWrite(), fault.Buggify("share-entries-early")
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.byRange[id]
	if r == nil {
		r = &rangeEntries{tenant: w.Tenant}
		s.byRange[id] = r
	}
	r.mixed = r.mixed || r.tenant != w.Tenant
	if r.inFlight == 0 || !early && (!r.mixed || r.inFlight < sharedEntriesMax) {
		r.inFlight++
		return nil, false
	}
	if n := len(r.gathered); n > 0 {
		entry = r.gathered[n-1]
	}
	if entry == nil || entry.epoch != cmd.EpochVersion || entry.term != cmd.EvalTerm ||
		entry.bytes+len(w.Batch) > sharedBytesMax {
		entry, first = &sharedEntry{epoch: cmd.EpochVersion, term: cmd.EvalTerm,
			turn: make(chan struct{}, 1), done: make(chan struct{})}, true
		r.gathered = append(r.gathered, entry)
	}
	entry.writes, entry.bytes = append(entry.writes, w), entry.bytes+len(w.Batch)
	return entry, first
}

// leave ends an entry in flight, and passes its place to the oldest gathered entry.
func (s *sharedEntries) leave(id proto.RangeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.byRange[id]
	if len(r.gathered) > 0 {
		wait.Signal(r.gathered[0].turn)
		r.gathered = slices.Delete(r.gathered, 0, 1)
	} else if r.inFlight--; r.inFlight == 0 {
		delete(s.byRange, id)
	}
}
