package coordinator

import (
	"slices"
	"sync"
)

// contended counts, for each replicated key, the attempts of this coordinator that prewrite in key order and so may be
// waiting for the key. A new transaction on such a key skips its parallel attempt, which would almost certainly be
// aborted at the cost of up to three log entries. The counts are only a hint: both kinds of attempt are always safe.
type contended struct {
	mu    sync.Mutex
	byKey map[string]int // no count is 0
}

// any reports whether one of the keys is contended.
func (c *contended) any(keys [][]byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(keys, func(k []byte) bool { return c.byKey[string(k)] > 0 })
}

// add adds n to the counts of the keys.
func (c *contended) add(keys [][]byte, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range keys {
		if c.byKey[string(k)] += n; c.byKey[string(k)] == 0 {
			delete(c.byKey, string(k))
		}
	}
}
