package encryption

import (
	"container/heap"
	"crypto/cipher"
	"maps"
	"sync"
)

const (
	// subkeyBytes is about the memory that a cached subkey takes.
	subkeyBytes = 896
	// ownSubkeys is the number of subkeys that a domain may cache even if its pool is full.
	ownSubkeys = 2
)

// subkeyPool bounds the subkeys that several domains cache together. One tenant with old data could fill it, so a full pool
// evicts from its largest cache. A domain can thus use what the others leave, but cannot take their equal shares (I9).
type subkeyPool struct {
	limit int // of cached; immutable

	mu      sync.Mutex // locked after Domain.mu, and before subkeyCache.mu
	caches  largestFirst
	cached  int
	derived uint64
}

// subkeyCache holds the subkeys of one domain. It must not point to the Domain, which the pool would then keep alive.
type subkeyCache struct {
	// Immutable.
	pool  *subkeyPool
	limit int

	// Guarded by pool.mu.
	closed bool
	index  int // in pool.caches, which has the cache while keys is not nil
	peak   int // the highest length of the map

	// A change of keys needs both mu and pool.mu, and a read either. So a hit does not wait for the pool.
	mu   sync.RWMutex
	keys map[subkeyID]cipher.AEAD
}

// get returns a cached subkey, or nil.
func (c *subkeyCache) get(id subkeyID) cipher.AEAD {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.keys[id]
}

// add caches a subkey, unless the cache has been closed since the caller derived it.
func (c *subkeyCache) add(id subkeyID, key cipher.AEAD) {
	p := c.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.derived++; c.closed || c.keys[id] != nil {
		return
	}
	if c.keys == nil {
		heap.Push(&p.caches, c)
	}
	switch own, most, full := len(c.keys), len(p.caches[0].keys), p.cached >= p.limit; {
	case own >= c.limit, full && own >= max(most-1, ownSubkeys):
		c.evictLocked()
	case full && most > ownSubkeys:
		p.caches[0].evictLocked()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keys == nil {
		c.keys = make(map[subkeyID]cipher.AEAD)
	}
	c.keys[id] = key
	c.peak = max(c.peak, len(c.keys))
	p.cached++
	heap.Fix(&p.caches, c.index)
}

// evictLocked needs pool.mu. Reads go through a history in order, so the least recently used subkey is often the next that is
// needed. It therefore evicts a random one.
func (c *subkeyCache) evictLocked() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.keys {
		delete(c.keys, id)
		break
	}
	if len(c.keys) < c.peak/2 { // a map does not shrink by itself
		c.keys, c.peak = maps.Collect(maps.All(c.keys)), len(c.keys)
	}
	c.pool.cached--
	heap.Fix(&c.pool.caches, c.index)
}

// close drops all subkeys for good. Its time does not depend on their number.
func (c *subkeyCache) close() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keys != nil {
		heap.Remove(&c.pool.caches, c.index)
	}
	c.pool.cached -= len(c.keys)
	c.closed, c.keys = true, nil
}

// largestFirst implements heap.Interface.
type largestFirst []*subkeyCache

func (h *largestFirst) Len() int { return len(*h) }

func (h *largestFirst) Less(i, j int) bool { return len((*h)[i].keys) > len((*h)[j].keys) }

func (h *largestFirst) Swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].index, s[j].index = i, j
}

func (h *largestFirst) Push(x any) {
	c := x.(*subkeyCache)
	c.index, *h = len(*h), append(*h, c)
}

func (h *largestFirst) Pop() any {
	s, last := *h, len(*h)-1
	c := s[last]
	s[last], *h = nil, s[:last]
	return c
}

// SubkeyStats describes the subkeys of a Keyring's tenants.
type SubkeyStats struct {
	Bytes   int64  // the memory of the cached ones
	Derived uint64 // how many were derived, for sealing or after a miss
}

// SubkeyStats returns the current figures.
func (k *Keyring) SubkeyStats() SubkeyStats {
	p := k.cfg.Domain.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	return SubkeyStats{Bytes: int64(p.cached) * subkeyBytes, Derived: p.derived}
}
