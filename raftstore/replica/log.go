package replica

import (
	"container/list"
	"errors"
	"fmt"
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	vproto "github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/invariant"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ErrLogLost is reported by Effects.Fatal and Load when a log lacks entries that this store has acknowledged. Either
// the disk has lost them, or they were deleted by hand. The store must stop, because it cannot tell whether other data
// is missing too.
var ErrLogLost = errors.New("the log has lost entries that this store acknowledged")

// raftLog is one replica's log. It implements raft.Storage. It describes the log as it will be when all log writes in
// flight are done: their entries are in the cache already.
type raftLog struct {
	id     vproto.RangeID
	reader storage.Reader
	hard   *internalpb.HardState // the hard state at load time, for InitialState; never updated

	// truncated is the index and term of the last truncated entry. The log holds the entries (truncated.Index, last].
	// raftLog.truncate and raftLog.reset change it.
	truncated *internalpb.TruncatedState
	// last and lastTerm describe the newest entry, or the last truncated entry if the log is empty.
	last, lastTerm uint64
	// lastControl is at least the index of the last control entry (see isWrite).
	lastControl uint64
	// lookupIndex and lookupTerm hold the index and term of the entry that Term last read from the engine; both are 0
	// if there is none. They avoid repeated reads: when a follower is stuck, raft asks for the term of the same entry
	// on every heartbeat, and an entry can be megabytes large. raftLog.append clears both fields when it overwrites
	// that entry.
	lookupIndex, lookupTerm uint64
	// bytes estimates the size of the entries. It counts only the entries that this process has appended, so it is too
	// small after a restart.
	bytes uint64

	// cache holds a contiguous suffix of the log. Applied entries may be evicted at any time; the others must stay
	// (I13).
	cache []*raftpb.Entry
	// applied is the index of the last entry known to be applied in the engine. logCache.noteApplied changes it.
	applied uint64
	// appliedAt is the value of shared.ticks when applied was last set.
	appliedAt int
	// shared is the core's logCache, which limits the size of all such caches together.
	shared *logCache
	// evictElem is this log's element of shared.evictable, or nil.
	evictElem *list.Element

	// oneEntryOnly makes Entries return a single entry. replica.step sets it when raft is about to load entries for a
	// store from which the leader withholds them (see space.go).
	oneEntryOnly bool

	conf     func() *raftpb.ConfState         // the replica's current configuration
	snapshot func() (*raftpb.Snapshot, error) // replica.snapshotMeta
}

// storageFailure is the panic value for a failed read of the log. Raft cannot handle an error from its storage, so
// raftLog panics through raft, and Core.guard recovers.
type storageFailure struct{ err error }

func (l *raftLog) fail(err error) {
	panic(storageFailure{fmt.Errorf("read the log of range %d: %w", l.id, err)})
}

// InitialState implements raft.Storage.
func (l *raftLog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	hs := &raftpb.HardState{Term: &l.hard.Term, Vote: &l.hard.Vote, Commit: &l.hard.Commit}
	return hs, l.conf(), nil
}

// FirstIndex implements raft.Storage.
func (l *raftLog) FirstIndex() (uint64, error) { return l.truncated.Index + 1, nil }

// LastIndex implements raft.Storage.
func (l *raftLog) LastIndex() (uint64, error) { return l.last, nil }

// Snapshot implements raft.Storage.
func (l *raftLog) Snapshot() (*raftpb.Snapshot, error) { return l.snapshot() }

// cacheFirst returns the index of the first cached entry, or l.last+1 if the cache is empty.
func (l *raftLog) cacheFirst() uint64 { return l.last + 1 - uint64(len(l.cache)) }

// Term implements raft.Storage.
func (l *raftLog) Term(i uint64) (uint64, error) {
	switch {
	case i == l.truncated.Index:
		return l.truncated.Term, nil
	case i < l.truncated.Index:
		return 0, raft.ErrCompacted
	case i > l.last:
		return 0, raft.ErrUnavailable
	case i == l.last:
		return l.lastTerm, nil
	case i >= l.cacheFirst():
		return l.cache[i-l.cacheFirst()].GetTerm(), nil
	case i == l.lookupIndex,
		i > l.lookupIndex && l.lookupTerm == l.lastTerm: // terms never decrease in a log
		return l.lookupTerm, nil
	}
	e, err := l.load(i)
	if err != nil {
		l.fail(err)
	}
	l.lookupIndex, l.lookupTerm = i, e.GetTerm()
	return l.lookupTerm, nil
}

func (l *raftLog) load(i uint64) (*raftpb.Entry, error) {
	v, err := l.reader.Get(keys.LogEntry(l.id, i))
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", i, err)
	}
	return decodeEntry(i, v)
}

func decodeEntry(i uint64, v []byte) (*raftpb.Entry, error) {
	e := &raftpb.Entry{}
	if err := proto.Unmarshal(v, e); err != nil {
		return nil, fmt.Errorf("entry %d: %w", i, err)
	}
	if e.GetIndex() != i {
		return nil, fmt.Errorf("entry %d holds index %d", i, e.GetIndex())
	}
	return e, nil
}

// Entries implements raft.Storage.
func (l *raftLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= l.truncated.Index {
		return nil, raft.ErrCompacted
	}
	if hi > l.last+1 {
		return nil, raft.ErrUnavailable
	}
	if l.oneEntryOnly {
		maxSize = 0
	}
	out := make([]*raftpb.Entry, 0, min(hi-lo, 64))
	var size uint64
	// take adds e to out, or returns false if e would exceed maxSize. The first entry is always added.
	take := func(e *raftpb.Entry) bool {
		size += uint64(entrySize(e))
		if len(out) > 0 && size > maxSize {
			return false
		}
		out = append(out, e)
		return true
	}
	if first := l.cacheFirst(); lo < first {
		fault.Reached("log-read-from-engine")
		more, err := l.scan(lo, min(hi, first), take)
		if err != nil {
			l.fail(err)
		}
		if !more {
			return out, nil
		}
		lo = first
	}
	for ; lo < hi; lo++ {
		if !take(l.cache[lo-l.cacheFirst()]) {
			break
		}
	}
	return out, nil
}

// scan reads the entries [lo, hi) from the engine and passes each to the callback. If the callback returns false, scan
// stops and returns false.
func (l *raftLog) scan(lo, hi uint64, take func(*raftpb.Entry) bool) (more bool, err error) {
	it, err := l.reader.NewIter(storage.IterOptions{
		Lower: keys.LogEntry(l.id, lo), Upper: keys.LogEntry(l.id, hi)})
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for ok := it.SeekGE(keys.LogEntry(l.id, lo)); ok; ok = it.Next() {
		_, v := it.Item()
		e, err := decodeEntry(lo, v)
		if err != nil {
			return false, err
		}
		if !take(e) {
			return false, nil
		}
		lo++
	}
	if lo < hi {
		return false, fmt.Errorf("entry %d is missing", lo)
	}
	return true, nil
}

// append adds entries to the batch and the cache. They replace all existing entries from the first new index on.
func (l *raftLog) append(b *storage.Batch, entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	first, last := entries[0].GetIndex(), entries[len(entries)-1].GetIndex()
	if first > l.last+1 || first <= l.truncated.Index {
		invariant.Broken("range %d: append at %d to (%d, %d]", l.id, first, l.truncated.Index, l.last)
	}
	if first <= l.last {
		fault.Reached("log-suffix-replaced")
		keep := max(0, int64(first)-int64(l.cacheFirst()))
		l.uncache(l.cache[keep:])
		l.cache = l.cache[:keep]
	}
	for _, e := range entries {
		size := entrySize(e)
		appendEntry(b.Reserve(keys.LogEntry(l.id, e.GetIndex()), size), e)
		l.bytes += uint64(size)
		if !isWrite(e) {
			l.lastControl = e.GetIndex()
		}
	}
	if last < l.last {
		b.DeleteRange(keys.LogEntry(l.id, last+1), keys.LogEntry(l.id, l.last+1))
	}
	if first <= l.lookupIndex {
		l.lookupIndex, l.lookupTerm = 0, 0
	}
	l.cache = append(l.cache, entries...)
	l.shared.bytes += entriesBytes(entries)
	l.last, l.lastTerm = last, entries[len(entries)-1].GetTerm()
}

// truncate removes the entries up to and including index, and adds their deletion to b. term is the term of the entry
// at index.
func (l *raftLog) truncate(b *storage.Batch, index, term uint64) error {
	b.DeleteRange(keys.LogEntry(l.id, l.truncated.Index+1), keys.LogEntry(l.id, index+1))
	total := l.last - l.truncated.Index
	if total > 0 {
		l.bytes -= l.bytes / total * min(index-l.truncated.Index, total)
	}
	l.truncated = &internalpb.TruncatedState{Index: index, Term: term}
	if first := l.cacheFirst(); index >= first {
		l.uncacheFirst(min(int(index+1-first), len(l.cache)))
	}
	return setProto(b, keys.Local(l.id, keys.KindTruncated), l.truncated)
}

// reset removes all entries, and adds their deletion to b, the batch that installs a range snapshot. The log then
// begins after index, the last entry in the range snapshot.
func (l *raftLog) reset(b *storage.Batch, index, term uint64) error {
	b.DeleteRange(keys.LogEntry(l.id, 0), keys.LogEntry(l.id, math.MaxUint64))
	l.truncated = &internalpb.TruncatedState{Index: index, Term: term}
	l.last, l.lastTerm, l.bytes = index, term, 0
	l.uncacheFirst(len(l.cache))
	return setProto(b, keys.Local(l.id, keys.KindTruncated), l.truncated)
}

func setProto(b *storage.Batch, key []byte, m proto.Message) error {
	options := proto.MarshalOptions{Deterministic: true, UseCachedSize: true}
	if _, err := options.MarshalAppend(b.Reserve(key, proto.Size(m)), m); err != nil {
		return fmt.Errorf("encode %T: %w", m, err)
	}
	return nil
}

// getProto reads a record into m. found is false if the engine has no such key.
func getProto(r storage.Reader, key []byte, m proto.Message) (found bool, err error) {
	v, err := r.Get(key)
	if errors.Is(err, storage.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if err := proto.Unmarshal(v, m); err != nil {
		return false, fmt.Errorf("decode %T: %w", m, err)
	}
	return true, nil
}

// lastIndex returns the index and term of the newest log entry in the engine, or those of t if the log is empty.
func lastIndex(r storage.Reader, id vproto.RangeID, t *internalpb.TruncatedState) (index, term uint64, err error) {
	it, err := r.NewIter(storage.IterOptions{
		Lower: keys.LogEntry(id, t.Index+1), Upper: keys.LogEntry(id, math.MaxUint64)})
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	if !it.SeekLT(keys.LogEntry(id, math.MaxUint64)) {
		return t.Index, t.Term, nil
	}
	k, v := it.Item()
	if index, err = keys.LogIndex(k); err != nil {
		return 0, 0, err
	}
	e, err := decodeEntry(index, v)
	if err != nil {
		return 0, 0, err
	}
	return index, e.GetTerm(), nil
}
