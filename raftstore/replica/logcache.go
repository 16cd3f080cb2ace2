package replica

import (
	"container/list"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto/fault"
)

// logCache limits the memory for cached log entries, over all replicas of one core. An entry must stay until it is
// applied. After that it is kept for followers that are a little behind. When the cache is over its limit, it evicts
// applied entries, beginning with the log that has gone longest without an apply. If a log has had no apply for
// cacheIdleTicks, all its applied entries are evicted.
type logCache struct {
	max int // the limit, in bytes
	// bytes is the size of all cached entries, including those that must stay. So it can exceed max.
	bytes int
	ticks int // the number of ticks since NewCore
	// evictable lists each *raftLog that may have applied entries in its cache, least recently applied first.
	evictable list.List
}

const (
	// cacheIdleTicks is the time without an apply after which a log's applied entries are evicted: 10 s with the
	// default tick.
	cacheIdleTicks = 100
	// entryOverheadBytes estimates the memory of an entry without its data.
	entryOverheadBytes = 128
)

// entriesBytes estimates the memory that entries take.
func entriesBytes(entries []*raftpb.Entry) (n int) {
	for _, e := range entries {
		n += len(e.GetData()) + entryOverheadBytes
	}
	return n
}

// tick advances the time and evicts the applied entries of idle logs.
func (c *logCache) tick() {
	c.ticks++
	for e := c.evictable.Front(); e != nil; e = c.evictable.Front() {
		l := e.Value.(*raftLog)
		if c.ticks-l.appliedAt < cacheIdleTicks {
			return
		}
		l.uncacheApplied(math.MaxInt)
		c.remove(l)
	}
}

// noteApplied records that the entries of a log up to index are applied in the engine, and may leave the cache.
func (c *logCache) noteApplied(l *raftLog, index uint64) {
	l.applied, l.appliedAt = index, c.ticks
	if l.evictElem == nil {
		l.evictElem = c.evictable.PushBack(l)
	} else {
		c.evictable.MoveToBack(l.evictElem)
	}
	if fault.Buggify("drop-cache") {
		l.uncacheApplied(math.MaxInt)
	}
	for c.bytes > c.max && c.evictable.Len() > 0 {
		l := c.evictable.Front().Value.(*raftLog)
		l.uncacheApplied(c.bytes - c.max)
		if c.bytes > c.max { // this log has no applied entry left
			c.remove(l)
		}
	}
}

func (c *logCache) remove(l *raftLog) {
	if l.evictElem != nil {
		c.evictable.Remove(l.evictElem)
		l.evictElem = nil
	}
}

// forget evicts all entries of a log that is no longer used.
func (c *logCache) forget(l *raftLog) {
	l.uncache(l.cache)
	l.cache = nil
	c.remove(l)
}

// uncacheApplied evicts applied entries, oldest first, until it has freed the given number of bytes or none is left.
func (l *raftLog) uncacheApplied(bytes int) {
	n := 0
	for n < len(l.cache) && bytes > 0 && l.cache[n].GetIndex() <= l.applied {
		bytes -= entriesBytes(l.cache[n : n+1])
		n++
	}
	l.uncacheFirst(n)
}

// uncacheFirst evicts the n oldest entries.
func (l *raftLog) uncacheFirst(n int) {
	l.uncache(l.cache[:n])
	if l.cache = l.cache[n:]; len(l.cache) == 0 {
		l.cache = nil // frees the memory of the slice
	}
}

// uncache subtracts entries, which are a part of l.cache, from the cache's size and sets them to nil. The caller then
// shortens l.cache. Overwriting the elements is safe, because Entries gives raft a copy of the slice.
func (l *raftLog) uncache(entries []*raftpb.Entry) {
	l.shared.bytes -= entriesBytes(entries)
	clear(entries)
}
