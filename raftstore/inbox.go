package raftstore

import (
	"math"
	"runtime"
	"sync"

	"github.com/vipkv/vipkv/proto/wait"
)

// inbox is a queue with many producers and one consumer.
type inbox[T any] struct {
	wake chan struct{} // capacity 1; signalled when there is an item

	mu    sync.Mutex
	items []T
}

// unlimited is the limit to pass to put for items whose number is bounded elsewhere.
const unlimited = math.MaxInt

func newInbox[T any]() *inbox[T] { return &inbox[T]{wake: make(chan struct{}, 1)} }

// put adds an item. If limit items are waiting already, put refuses it and returns false.
func (b *inbox[T]) put(limit int, item T) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.items) >= limit {
		return false
	}
	b.items = append(b.items, item)
	wait.Signal(b.wake)
	return true
}

// take empties the inbox and returns its items. The inbox stores its next items in spare, a slice that the caller no
// longer needs.
//
// take first yields the processor, so that other runnable goroutines can add their items. Without the yield, Go would
// run the consumer right after the first producer that woke it, and batches would stay small even under load. If no
// other goroutine is runnable, the yield causes no delay.
func (b *inbox[T]) take(spare []T) []T {
	runtime.Gosched()
	b.mu.Lock()
	defer b.mu.Unlock()
	items := b.items
	b.items = spare[:0]
	return items
}
