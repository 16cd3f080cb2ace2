package watchdog

import (
	"sync"
	"sync/atomic"
	"time"
)

// Check is one thing that must not stand still. Either Lock or Works is set.
type Check struct {
	// Name is the subject of the sentence "... has stood still", such as "the router's lock".
	Name string
	// Lock must never be held across I/O or a wait.
	Lock sync.Locker
	// Works reports whether the thing has made progress since the last call, or has nothing to do.
	Works func() bool
	// LeaderOnly means that only the leader of the system range needs the thing. Such a check may depend on disks and on
	// other nodes, so it never ends the node, and its time does not count during an overload.
	LeaderOnly bool
	// Excused, if set, reports whether the thing waits for something that a new leader would wait for too. That time
	// does not count.
	Excused func() bool
	// Limit is how long the thing may stand still. Default: four seconds.
	Limit time.Duration
}

// Pulse shows that a loop makes its rounds. The zero value is ready, and safe for concurrent use.
type Pulse struct {
	beaten  atomic.Bool
	outside atomic.Int32
}

// Beat records a round.
func (p *Pulse) Beat() { p.beaten.Store(true) }

// Leave records that the loop begins to wait for a disk or for another node, which may take any time. Return ends that.
func (p *Pulse) Leave() { p.outside.Add(1) }

// Return ends what Leave has begun, and counts as a round.
func (p *Pulse) Return() {
	p.Beat()
	p.outside.Add(-1)
}

// Moved is a Check.Works. Only one check may use it.
func (p *Pulse) Moved() bool { return p.outside.Load() > 0 || p.beaten.Swap(false) }
