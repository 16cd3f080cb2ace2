package txn

import (
	"hash/crc32"
	"sync"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	newestShards = 16
	// newestCounters is the length of newestCache.changes. Keys may share a counter: the only cost is that one key
	// cannot be added to the cache while the other is being changed.
	newestCounters = 1 << 14
	// newestOverhead is the approximate size in bytes of an entry, excluding its key and its version.
	newestOverhead = 128
)

// newestCache is a cache of the newest versions of plain keys, that is, keys of the KV API. The values stay encrypted,
// as on the disk (I9).
//
// An entry is valid only in the Raft term and epoch in which its version was read. Meanwhile, every write to the key goes
// through beginChange, which removes the entry before the write is proposed. A Get that overlaps with a change of its
// key does not cache its result, because its view may be older than the change. To detect an overlap, the Get compares
// the key's change counter at its start and at its end.
type newestCache struct {
	// changes has the change counters, indexed by the hash of the key. The lower 32 bits of a counter are the number of
	// changes in progress. The upper 32 bits grow whenever a change begins or ends, so values do not repeat.
	changes [newestCounters]atomic.Uint64
	// spanChanges is a counter of the same form for span deletions, each of which invalidates the whole cache.
	spanChanges  atomic.Uint64
	shards       [newestShards]newestShard
	hits, misses atomic.Uint64
}

type newestShard struct {
	bytesMax int

	mu     sync.Mutex
	byKey  map[string]newestEntry
	bytes  int
	shares cacheShares
}

type newestEntry struct {
	version     mvcc.Version
	tenant      proto.TenantID
	rangeID     proto.RangeID // the range from which the version was read
	term        uint64        // the range's term at that time
	epoch       uint64        // and its version: keys that split off and merge back may have changed meanwhile
	spanChanges uint64        // newestCache.spanChanges when the version was read
}

// counterSnapshot is a snapshot of a key's counter in newestCache.changes and of newestCache.spanChanges. If two
// snapshots are equal, no change of the key began or ended between them.
type counterSnapshot struct{ keyChanges, spanChanges uint64 }

const (
	changeBegins = 1<<32 + 1 // adds 1 to both halves of a counter
	changeEnds   = 1<<32 - 1 // adds 1 to the upper half, subtracts 1 from the lower
)

func newNewestCache(bytesMax int64) *newestCache {
	n := &newestCache{}
	for i := range n.shards {
		n.shards[i].bytesMax = int(bytesMax / newestShards)
		n.shards[i].byKey = map[string]newestEntry{}
	}
	return n
}

// locate returns the shard of a key and the counter of its changes.
func (n *newestCache) locate(key []byte) (*newestShard, *atomic.Uint64) {
	hash := crc32.ChecksumIEEE(key)
	return &n.shards[hash/newestCounters%newestShards], &n.changes[hash%newestCounters]
}

func (n *newestCache) counters(key []byte) counterSnapshot {
	_, changes := n.locate(key)
	return counterSnapshot{changes.Load(), n.spanChanges.Load()}
}

// find returns the cached version of the key that a Get reads. If no version was cached in the range's current term, it
// returns the zero Version.
func (n *newestCache) find(c *command) mvcc.Version {
	if c.NewestKey == nil {
		return mvcc.Version{}
	}
	s, _ := n.locate(c.NewestKey)
	s.mu.Lock()
	e := s.byKey[string(c.NewestKey)]
	s.mu.Unlock()
	if e.rangeID != c.Range || e.term != c.state.Term || e.epoch != c.Epoch ||
		e.spanChanges != n.spanChanges.Load() {
		n.misses.Add(1)
		return mvcc.Version{}
	}
	n.hits.Add(1)
	return e.version
}

// put adds the version that a Get has read, unless the key may have changed since the Get began. It also skips a
// version that would take more than an eighth of its shard. If the shard is full, put evicts entries until the
// version fits.
func (n *newestCache) put(c *command, v mvcc.Version) {
	s, _ := n.locate(c.NewestKey)
	size := len(c.NewestKey) + len(v.Stored) + newestOverhead
	// The lower 32 bits count the changes that were in progress when the Get began.
	changing := uint32(c.cacheCounters.keyChanges) != 0 || uint32(c.cacheCounters.spanChanges) != 0
	if changing || size > s.bytesMax/8 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.counters(c.NewestKey) != c.cacheCounters {
		return
	}
	s.dropLocked(string(c.NewestKey))
	for s.bytes+size > s.bytesMax {
		s.dropLocked(s.victimLocked(c.Tenant))
	}
	s.byKey[string(c.NewestKey)] = newestEntry{
		v, c.Tenant, c.Range, c.state.Term, c.Epoch, c.cacheCounters.spanChanges}
	s.bytes += size
	s.shares.add(c.Tenant, size)
}

// victimLocked chooses the key to evict for a tenant. Among a few arbitrary entries, it takes the first whose tenant
// has at least as much of the shard as that tenant, or else the one whose tenant has the most. The shard is not empty.
func (s *newestShard) victimLocked(forTenant proto.TenantID) (victim string) {
	own, most, seen := s.shares.of(forTenant), -1.0, 0
	for key, e := range s.byKey {
		if share := s.shares.of(e.tenant); share > most {
			victim, most = key, share
		}
		if seen++; most >= own || seen == evictionCandidates {
			break
		}
	}
	return victim
}

func (s *newestShard) dropLocked(key string) {
	if e, ok := s.byKey[key]; ok {
		size := len(key) + len(e.version.Stored) + newestOverhead
		s.bytes -= size
		s.shares.add(e.tenant, -size)
		delete(s.byKey, key)
	}
}

// beginChange removes the keys of a batch from the cache before the batch is proposed. The caller must call the
// returned function when the outcome is known.
func (n *newestCache) beginChange(batch []byte) (ended func()) {
	var counters []*atomic.Uint64
	begin := func(c *atomic.Uint64) {
		c.Add(changeBegins)
		counters = append(counters, c)
	}
	b, _ := storage.Decode(batch) // replication refuses a malformed batch
	for op := range b.Ops {
		key, _, _ := keys.ParseData(op.Key)
		_, space, _, _ := keys.ParseReplicated(key)
		switch {
		case space == keys.SpaceStreams: // not cached; a span deleted here covers no plain keys
		case op.Kind == storage.OpDeleteRange:
			begin(&n.spanChanges)
		default:
			s, changes := n.locate(key)
			begin(changes)
			s.mu.Lock()
			s.dropLocked(string(key))
			s.mu.Unlock()
		}
	}
	return func() {
		for _, c := range counters {
			c.Add(changeEnds)
		}
	}
}

// NewestStats describes the cache of newest versions.
type NewestStats struct {
	Hits, Misses uint64 // numbers of lookups by Gets
	Bytes        int
}

// NewestStats returns the statistics of the cache of newest versions.
func (e *Executor) NewestStats() NewestStats {
	n := e.newest
	st := NewestStats{Hits: n.hits.Load(), Misses: n.misses.Load()}
	for i := range n.shards {
		n.shards[i].mu.Lock()
		st.Bytes += n.shards[i].bytes
		n.shards[i].mu.Unlock()
	}
	return st
}
