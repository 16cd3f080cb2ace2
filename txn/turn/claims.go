package turn

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// state is a step in the life of a claim. It only advances.
type state int

const (
	waiting state = iota
	granted       // keeps conflicting claims waiting
	holding       // also blocks writes
	ended         // keeps claims waiting while the blocked writes go first
)

// claim is one range's part of a turn. An owner may have several on a store, which overlap after a split.
type claim struct {
	owner         string // a UUIDv7, so older owners sort first
	client        string
	reads, writes spans
	bytes         int64
	unblocked     chan struct{} // closed when the claim ends
	removed       chan struct{} // closed when it leaves the table

	overdue atomic.Bool // it has refused an overdue write (T3)

	// Guarded by claims.mu. The times are those of Table.clock.
	state  state
	until  time.Duration // the end of the lease or, once the claim has ended, of its stay in the table
	budget *budget       // the owner's; set once, before the claim is published as a hold
	parked int           // writes in Table.Await
}

// hold is a holding claim with a copy of its times.
type hold struct {
	claim        *claim
	since, until time.Duration
}

// claims are one tenant's claims on the store.
type claims struct {
	users int                    // guarded by Table.mu
	holds atomic.Pointer[[]hold] // replaced under mu, and never changed in place

	mu      sync.Mutex
	all     []*claim // sorted by owner
	bytes   int64
	budgets map[string]*budget // by owner
}

// blockerLocked returns a claim that keeps c from being granted, or nil. If queues is true, an older waiting claim counts
// too. The youngest such claim is preferred, so that the end of a claim wakes only its successor.
func (cs *claims) blockerLocked(c *claim, queues bool) *claim {
	for _, o := range slices.Backward(cs.all) {
		if o.owner == c.owner && o.state != ended || o.state == waiting && (!queues || o.owner > c.owner) {
			continue
		}
		writersFirst := o.state == ended || o.overdue.Load()
		if writersFirst && o.reads.overlap(c.reads) || o.state != ended && (o.reads.overlap(c.writes) || o.writes.overlap(c.reads)) {
			return o
		}
	}
	return nil
}

// endLocked ends a claim as of the given time.
func (c *claim) endLocked(at time.Duration) {
	close(c.unblocked)
	if c.state == holding {
		c.budget.end(c, at)
	}
	if c.state, c.until = ended, at; c.overdue.Load() {
		c.until += pause
	} else if c.parked > 0 {
		c.until += parkMax
	}
}

// updateLocked ends and removes the claims whose time is over, and publishes the holds. It returns the freed bytes.
func (cs *claims) updateLocked(now time.Duration) (freed int64) {
	var holds []hold
	cs.all = slices.DeleteFunc(cs.all, func(c *claim) bool {
		if c.state != ended && now >= c.until {
			c.endLocked(c.until)
		}
		if c.state == holding {
			holds = append(holds, hold{c, c.budget.since, c.until})
		}
		if now < c.until {
			return false
		}
		close(c.removed)
		freed += c.bytes
		return true
	})
	cs.holds.Store(&holds)
	cs.bytes -= freed
	return freed
}
