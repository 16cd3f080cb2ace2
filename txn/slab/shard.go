package slab

import (
	"bytes"
	"encoding/binary"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// entry is a part of a segment: a header, the key, the value, and room for the value to grow. The header has the lengths
// of the entry, the key and the value, in two bytes each, and the flags.
type entry []byte

const (
	keyLengthAt   = 2
	valueLengthAt = 4
	flagsAt       = 6
	headerBytes   = 7

	flagLive = 1 // the index points to the entry
	flagRead = 2 // Get has found the entry since its segment was last compacted
)

// entryAt returns the entry at the beginning of b.
func entryAt(b []byte) entry { return b[:binary.LittleEndian.Uint16(b)] }

func (e entry) key() []byte { return e[headerBytes:][:binary.LittleEndian.Uint16(e[keyLengthAt:])] }

func (e entry) value() []byte {
	return e[headerBytes+len(e.key()):][:binary.LittleEndian.Uint16(e[valueLengthAt:])]
}

func (e entry) setValue(value []byte) {
	if old := e.value(); len(value) < len(old) {
		clear(old[len(value):])
	}
	binary.LittleEndian.PutUint16(e[valueLengthAt:], uint16(len(value)))
	if to := e.value(); &to[0] != &value[0] {
		copy(to, value)
	}
}

// place locates an entry in its shard.
type place struct{ segment, offset uint16 }

// shard is a ring of segments. New entries go to the end of the current segment. When that is full, the shard either
// grows, or compacts the next segment and continues there.
type shard struct {
	cache *Cache

	mu       sync.Mutex       // guards the other fields, and the bytes of the segments
	index    map[uint32]place // by the hash of the key; of two keys with one hash, only the later is cached
	segments [][]byte         // the length of each is the part that is in use
	current  int
	live     int // total length of the live entries
	shares   Shares
}

func (s *shard) at(p place) entry { return entryAt(s.segments[p.segment][p.offset:]) }

// find returns the entry of a key, or nil.
func (s *shard) find(hash uint32, key []byte) entry {
	if p, ok := s.index[hash]; ok && bytes.Equal(s.at(p).key(), key) {
		return s.at(p)
	}
	return nil
}

// remove takes a live entry out of the index, and overwrites its value. Its room is free when its segment is compacted.
func (s *shard) remove(hash uint32, e entry) {
	delete(s.index, hash)
	clear(e.value())
	e[flagsAt] = 0
	s.live -= len(e)
	s.shares.Add(keys.TenantOf(e.key()), -len(e))
}

// add adds an entry of the given size for a key that has none.
func (s *shard) add(hash uint32, key, value []byte, size int, flags byte) {
	if p, ok := s.index[hash]; ok {
		s.remove(hash, s.at(p))
	}
	tenant := keys.TenantOf(key)
	s.makeRoom(size, tenant)
	offset := len(s.segments[s.current])
	s.segments[s.current] = s.segments[s.current][:offset+size]
	e := entry(s.segments[s.current][offset:])
	binary.LittleEndian.PutUint16(e, uint16(size))
	binary.LittleEndian.PutUint16(e[keyLengthAt:], uint16(len(key)))
	e[flagsAt] = flags | flagLive
	copy(e.key(), key)
	e.setValue(value)
	s.index[hash] = place{uint16(s.current), uint16(offset)}
	s.live += size
	s.shares.Add(tenant, size)
}

// compactionsMax bounds the segments that one new entry compacts in vain, and so the time for which it holds the mutex.
const compactionsMax = 8

// makeRoom makes a segment current that has size free bytes. It evicts entries only if the shard can grow no more, and
// removed entries take little of it.
func (s *shard) makeRoom(size int, forTenant proto.TenantID) {
	segmentBytes := s.cache.segmentBytes
	free := func() int { return segmentBytes - len(s.segments[s.current]) }
	if len(s.segments) > 0 && free() >= size {
		return
	}
	mayGrow, allocated := len(s.segments) < int(s.cache.segments.Load()), len(s.segments)*segmentBytes
	for n := 0; n < min(compactionsMax, len(s.segments)) && (!mayGrow || s.live < allocated/4*3); n++ {
		if mayGrow || s.live < allocated/8*7 {
			s.compactNext(func(entry) bool { return false })
		} else {
			s.evictUnused(forTenant)
		}
		if free() >= max(size, segmentBytes/16) {
			return
		}
	}
	if mayGrow {
		s.grow()
		return
	}
	// Evict the oldest entries of the next segment, whatever they are.
	passed := 0
	s.compactNext(func(e entry) bool {
		evict := passed < max(size, segmentBytes/4)
		passed += len(e)
		return evict
	})
}

func (s *shard) grow() {
	c := s.cache
	s.current, s.segments = len(s.segments), append(s.segments, make([]byte, 0, c.segmentBytes))
	c.count(c.bytesPerSegment())
}

// count adds to the allocated memory.
func (c *Cache) count(bytes int) {
	if c.bytes.Add(int64(bytes)); c.cfg.Grown != nil {
		c.cfg.Grown(bytes)
	}
}

// shrink frees the segments that the shard may no longer have.
func (s *shard) shrink() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for last := len(s.segments) - 1; last >= int(s.cache.segments.Load()); last-- {
		current := s.current
		s.current = last - 1
		s.compactNext(func(entry) bool { return true })
		s.segments[last], s.segments, s.current = nil, s.segments[:last], min(current, last-1)
		s.cache.count(-s.cache.bytesPerSegment())
	}
}

// deleteIn removes the entries of one segment for which del returns true. It returns false if there is no such segment.
func (s *shard) deleteIn(segment int, del func(key, value []byte) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if segment >= len(s.segments) {
		return false
	}
	current := s.current
	s.current = segment - 1
	s.compactNext(func(e entry) bool { return del(e.key(), e.value()) })
	s.current = current
	return true
}

// evictUnused compacts the next segment, and evicts the entries that were not read since its last compaction. It spares
// the tenants that have less than half the share of forTenant.
func (s *shard) evictUnused(forTenant proto.TenantID) {
	small := s.shares.Of(forTenant) / 2
	s.compactNext(func(e entry) bool {
		if e[flagsAt]&flagRead != 0 {
			e[flagsAt] &^= flagRead
			return false
		}
		tenant := keys.TenantOf(e.key())
		return tenant == forTenant || s.shares.Of(tenant) >= small
	})
}

// compactNext makes the next segment current, and moves its live entries to its beginning. It removes those for which
// evict returns true.
func (s *shard) compactNext(evict func(entry) bool) {
	s.current = (s.current + 1) % len(s.segments)
	segment, kept := s.segments[s.current], 0
	for offset := 0; offset < len(segment); {
		e, moves := entryAt(segment[offset:]), kept < offset
		offset += len(e)
		switch {
		case e[flagsAt]&flagLive == 0:
		case evict(e):
			s.remove(uint32(xxhash.Sum64(e.key())), e)
		case moves:
			s.index[uint32(xxhash.Sum64(e.key()))] = place{uint16(s.current), uint16(kept)}
			kept += copy(segment[kept:], e)
		default:
			kept += len(e)
		}
	}
	clear(segment[kept:])
	s.segments[s.current] = segment[:kept]
}
