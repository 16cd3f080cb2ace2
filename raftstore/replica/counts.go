package replica

import "github.com/vipkv/vipkv/proto/invariant"

// checkCounts recomputes the byte counters that limit the memory of a core, and panics if one is wrong. A counter that
// drifts would eventually make the store refuse all writes, or disable the limit.
func (c *Core) checkCounts() {
	var queued, cached, unsynced int
	for _, r := range c.replicas {
		for _, size := range r.proposals {
			queued += size
		}
		cached += entriesBytes(r.log.cache)
		for _, w := range r.logWrites {
			unsynced += w.bytes
		}
		for _, m := range r.heldWrites {
			unsynced += entriesBytes(m.GetEntries())
		}
	}
	if queued != c.queueBytes || cached != c.cache.bytes || unsynced != c.unsyncedBytes {
		invariant.Broken("%d bytes are queued, %d cached and %d unsynced; the core counts %d, %d and %d",
			queued, cached, unsynced, c.queueBytes, c.cache.bytes, c.unsyncedBytes)
	}
}
