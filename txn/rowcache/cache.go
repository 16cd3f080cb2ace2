package rowcache

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/slab"
)

// Cache is a store's cache of rows. It is safe for concurrent use.
type Cache struct {
	classes [mvcc.CachePages + 1]class
	clock   atomic.Uint64 // the newest tick
	stripes []stripe
	wide    []stripe
	owners  owners
	views   sync.Pool // of *View
	buffers sync.Pool // of *[]byte, for Change.End
}

// class holds the cells of one mvcc.CacheClass.
type class struct {
	cells        *slab.Cache
	hits, misses atomic.Uint64
}

// The number of stripes grows with the cache's size. Families that share a stripe only cause each other misses.
const (
	bytesPerStripe   = 1 << 10
	stripesMin       = 16
	stripesMax       = 1 << 14
	stripesPerWide   = 16
	wideStripeFactor = 0x9E3779B97F4A7C15 // 2^64 divided by the golden ratio, which spreads consecutive ids
)

// New returns an empty cache with the given memory for mvcc.CachePlain, mvcc.CacheStreams and mvcc.CachePages.
func New(plain, streams, pages slab.Config) *Cache {
	n := min(max((plain.BytesMax+streams.BytesMax)/bytesPerStripe, stripesMin), stripesMax)
	c := &Cache{stripes: make([]stripe, n), wide: make([]stripe, n/stripesPerWide)}
	c.classes[mvcc.CachePlain].cells, c.classes[mvcc.CacheStreams].cells = slab.New(plain), slab.New(streams)
	c.classes[mvcc.CachePages].cells = slab.New(pages)
	c.views.New = func() any { return new(View) }
	c.buffers.New = func() any { return new([]byte) }
	return c
}

// LimitPages lowers the memory of mvcc.CachePages.
func (c *Cache) LimitPages(bytes int64) { c.classes[mvcc.CachePages].cells.Limit(bytes) }

// Stats describes a cache.
type Stats struct {
	Hits, Misses uint64 // numbers of lookups
	Bytes        int64
}

// Stats returns the statistics of a class.
func (c *Cache) Stats(of mvcc.CacheClass) Stats {
	cl := &c.classes[of]
	return Stats{cl.hits.Load(), cl.misses.Load(), cl.cells.Bytes()}
}

// Tick is a moment in the order of a cache's changes.
type Tick uint64

// Now returns a tick that follows all changes that have ended.
func (c *Cache) Now() Tick { return Tick(c.clock.Load()) }

// Stamp names the period in which a store alone changes a range (I1).
type Stamp struct {
	Range       proto.RangeID
	Term, Epoch uint64
}

const stampBytesMax = 3 * binary.MaxVarintLen64

// append appends an encoding of which no other stamp's is a prefix.
func (s Stamp) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.Range)), s.Term), s.Epoch)
}

// stripe tracks the changes to some keys.
type stripe struct {
	changing atomic.Int64  // changes in progress
	changed  atomic.Uint64 // the greatest tick at which one has ended; raised before changing is lowered
	cleared  atomic.Uint64 // the same for span deletions, which void the cells that were read before
}

// unchangedSince reports whether no change has been in progress from a tick until now.
func (s *stripe) unchangedSince(t Tick) bool {
	return s.changing.Load() == 0 && Tick(s.changed.Load()) <= t
}

// holds reports whether a cell of the stripe that was read at readAt has equalled the store from a tick until now.
func (s *stripe) holds(since, readAt Tick) bool {
	return s.unchangedSince(since) && Tick(s.cleared.Load()) <= readAt
}

func raise(v *atomic.Uint64, to Tick) {
	for old := v.Load(); old < uint64(to) && !v.CompareAndSwap(old, uint64(to)); old = v.Load() {
	}
}

// stripeOf returns the stripe of a replicated key.
func (c *Cache) stripeOf(key []byte) *stripe {
	return &c.stripes[xxhash.Sum64(mvcc.FamilyOf(key))%uint64(len(c.stripes))]
}

// wideStripeOf returns the stripe of all keys that a tenant has in a range.
func (c *Cache) wideStripeOf(id proto.RangeID, tenant proto.TenantID) *stripe {
	hash := (uint64(id)<<16 ^ uint64(tenant)) * wideStripeFactor
	return &c.wide[hash>>32%uint64(len(c.wide))]
}
