package wait

import (
	"slices"
	"sync"
)

// KeyWaiters counts the tasks that wait for each key. It only counts, and never blocks a task. The zero value is ready
// to use, and is safe for concurrent use.
type KeyWaiters struct {
	mu    sync.Mutex
	byKey map[string]int // a key is removed when its count reaches 0
}

// Any reports whether a task waits for one of the keys.
func (k *KeyWaiters) Any(keys [][]byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(keys, func(key []byte) bool { return k.byKey[string(key)] > 0 })
}

// Add adds n to the count of each key: 1 when a task begins to wait, and -1 afterwards.
func (k *KeyWaiters) Add(keys [][]byte, n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.byKey == nil {
		k.byKey = map[string]int{}
	}
	for _, key := range keys {
		if k.byKey[string(key)] += n; k.byKey[string(key)] == 0 {
			delete(k.byKey, string(key))
		}
	}
}
