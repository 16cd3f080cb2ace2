package load

import (
	"context"
	"slices"
	"sort"
	"sync"
)

// ranked is a weighted semaphore that serves the lowest rank first, and equal ranks in the order of their arrival.
type ranked struct {
	capacity int

	mu      sync.Mutex
	used    int
	waiting []*claim
}

// claim is a part of a ranked's capacity, or a place in its queue.
type claim struct {
	of           *ranked
	rank, weight int
	granted      chan struct{} // closed when the claim leaves the queue and holds its weight
}

// request queues a claim, which the caller must release. A weight above the capacity takes all of it.
func (r *ranked) request(rank, weight int) *claim {
	c := &claim{of: r, rank: rank, weight: min(weight, r.capacity), granted: make(chan struct{})}
	r.mu.Lock()
	defer r.mu.Unlock()
	at := sort.Search(len(r.waiting), func(i int) bool { return r.waiting[i].rank > rank })
	r.waiting = slices.Insert(r.waiting, at, c)
	r.grantLocked()
	return c
}

// acquire returns a granted claim, or the cause of the context's end.
func (r *ranked) acquire(ctx context.Context, rank, weight int) (*claim, error) {
	c := r.request(rank, weight)
	select {
	case <-c.granted:
		return c, nil
	case <-ctx.Done():
		c.release()
		return nil, context.Cause(ctx)
	}
}

// hasRoom reports whether nobody waits, and a claim of this weight would be granted at once.
func (r *ranked) hasRoom(weight int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.waiting) == 0 && r.used+weight <= r.capacity
}

func (r *ranked) grantLocked() {
	for len(r.waiting) > 0 && r.used+r.waiting[0].weight <= r.capacity {
		r.used += r.waiting[0].weight
		close(r.waiting[0].granted)
		r.waiting = r.waiting[1:]
	}
}

// shrink gives back what the claim has above a weight. A claim that still waits is withdrawn. c may be nil.
func (c *claim) shrink(weight int) {
	if c == nil {
		return
	}
	r := c.of
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(r.waiting, c); i >= 0 {
		r.waiting, c.weight = slices.Delete(r.waiting, i, i+1), 0
	} else if weight < c.weight {
		r.used, c.weight = r.used-c.weight+weight, weight
	}
	r.grantLocked()
}

// release is idempotent.
func (c *claim) release() { c.shrink(0) }
