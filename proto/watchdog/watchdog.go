// Package watchdog notices that a lock or a loop of a node stands still, and takes the node out of the way.
//
// Raft replaces only a leader that is silent. A node whose timestamp oracle waits for a lock still answers Raft, and would
// keep all writes of the cluster waiting. So each component lists what must not stand still, as values of Check.
//
// The life of a stall:
//  1. Twice a second, Run starts a round of all checks in a goroutine of its own.
//  2. When a check has failed, or has not returned, for its limit, Stall returns it. Config.Report and Config.HandOver run.
//  3. If the whole node needs the thing and it stays stuck for two more seconds, Run returns the stall as its error, unless
//     the cluster cannot spare the node. No goroutine can be interrupted, so only a new process mends that.
//
// Invariants.
//   - I1. Run's goroutine takes no lock, and calls no function of Config that may. Any lock may be the stuck one.
//   - I2. Time is counted in ticks that Run has seen, so a pause of the process counts as less than one.
//   - I3. While the node is overloaded, time counts an eighth, and not at all for a check with LeaderOnly.
package watchdog

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

const (
	tick         = 500 * time.Millisecond
	defaultLimit = 4 * time.Second
	// endAfter lets the node hand its ranges over and store its event before it ends.
	endAfter       = 2 * time.Second
	overloadFactor = 8
	// handOverEvery repeats the transfers, because they may fail, and the node may win elections.
	handOverEvery = 2 * time.Second
	// A fault that all nodes share would pass the system range around, and each leader might be too slow to start. So each stall
	// of a leader doubles the limits of its checks, up to doublingsMax times, until none has happened for calmAfter.
	doublingsMax, calmAfter = 2, time.Minute
)

// Stall describes a check that has reached its limit.
type Stall struct {
	Name       string
	LeaderOnly bool
	For        time.Duration // the time that was counted
}

// Error implements error.
func (s *Stall) Error() string {
	return fmt.Sprintf("%s has stood still for %s", s.Name, s.For.Round(time.Second))
}

// Config configures a Watchdog. All fields but Holding are required, and all functions may block.
type Config struct {
	Checks []Check
	// Leads reports whether this node leads the system range.
	Leads func() bool
	// Overloaded reports whether this node is short of CPU, or has a Mutex that is crowded.
	Overloaded func() bool
	// Dispensable reports whether all ranges would work without this node. If it blocks, that counts as true.
	Dispensable func() bool
	// Report is called when a stall begins.
	Report func(*Stall)
	// HandOver transfers leadership to other nodes. It is called repeatedly while a stall lasts.
	HandOver func(context.Context, *Stall)
	// Holding is called with a check's name while its lock is held, so that a test can keep it.
	Holding func(name string)
}

// Watchdog runs the checks of one node.
type Watchdog struct {
	cfg     Config
	stall   atomic.Pointer[Stall]
	unfit   atomic.Bool
	helpers sync.WaitGroup

	rounds, reports, handOvers job
	overloaded, dispensable    question
	current                    atomic.Int32 // the check that the round has reached
	results                    []result     // written by a round, and read by Run between rounds

	// Owned by Run.
	failing                 []time.Duration // by check
	blocked                 time.Duration   // how long the round has been in the check blockedIn
	blockedIn               int32
	doublings               int
	lastStall, lastHandOver time.Time
}

type result uint8

const (
	passed result = iota
	failed
	excused
)

// job is a function of which at most one call runs at a time.
type job struct{ running atomic.Bool }

// question is a job that leaves its latest answer.
type question struct {
	job
	answer atomic.Bool
}

// New returns a watchdog that has seen no stall.
func New(cfg Config) *Watchdog {
	w := &Watchdog{cfg: cfg, results: make([]result, len(cfg.Checks)), failing: make([]time.Duration, len(cfg.Checks))}
	w.dispensable.answer.Store(true)
	return w
}

// Stall returns the present stall, or nil. It takes no lock.
func (w *Watchdog) Stall() *Stall { return w.stall.Load() }

// Unfit reports whether the node should get no leaders: during a stall, and for a minute after one with LeaderOnly, whose
// cause cannot be seen on a follower. It takes no lock.
func (w *Watchdog) Unfit() bool { return w.unfit.Load() }

// Run checks until ctx ends, and then returns nil. If the node must end, it returns a *Stall. Its goroutines may be stuck, so
// it does not wait for them: Wait does.
func (w *Watchdog) Run(ctx context.Context) error {
	for before := time.Now(); (wait.Real{}).Sleep(ctx, tick) == nil; before = time.Now() {
		w.count(time.Since(before) > 2*tick || w.overloaded.answer.Load())
		stall, excess := w.worst()
		known := w.stall.Swap(stall)
		w.unfit.Store(stall != nil || w.doublings > 0)
		if stall == nil {
			continue
		}
		if known == nil || known.LeaderOnly != stall.LeaderOnly {
			w.start(&w.reports, func() { w.cfg.Report(stall) })
		}
		if known == nil || time.Since(w.lastHandOver) >= handOverEvery {
			w.lastHandOver = time.Now()
			w.start(&w.handOvers, func() { w.cfg.HandOver(ctx, stall) })
		}
		if stall.LeaderOnly {
			continue
		}
		if excess >= endAfter && known != nil && !known.LeaderOnly && w.dispensable.answer.Load() {
			return stall
		}
		w.ask(&w.dispensable, w.cfg.Dispensable)
	}
	return nil
}

// Wait returns when the goroutines that Run has started have ended.
func (w *Watchdog) Wait() { w.helpers.Wait() }

// start runs f in the background, unless the job is still running (I1).
func (w *Watchdog) start(j *job, f func()) {
	if j.running.CompareAndSwap(false, true) {
		w.helpers.Go(func() {
			defer j.running.Store(false)
			f()
		})
	}
}

func (w *Watchdog) ask(q *question, f func() bool) { w.start(&q.job, func() { q.answer.Store(f()) }) }

// count adds one tick to the checks that fail (I2, I3), and starts the next round if the last one has ended.
func (w *Watchdog) count(overloaded bool) {
	step := tick
	if overloaded {
		step /= overloadFactor
	}
	var longest time.Duration
	if w.rounds.running.Load() {
		if at := w.current.Load(); at != w.blockedIn {
			w.blocked, w.blockedIn = 0, at
		}
		w.blocked += step
		longest = w.blocked
	} else {
		for i, r := range w.results {
			if r == passed {
				w.failing[i] = 0
			} else if r == failed && !(overloaded && w.cfg.Checks[i].LeaderOnly) {
				w.failing[i] += step
			}
			longest = max(longest, w.failing[i])
		}
		w.blocked = 0
		w.start(&w.rounds, w.round)
	}
	if longest > tick || overloaded { // a loop with long rounds fails every other check
		w.ask(&w.overloaded, w.cfg.Overloaded)
	}
}

func (w *Watchdog) round() {
	leads := w.cfg.Leads()
	for i := range w.cfg.Checks {
		c := &w.cfg.Checks[i]
		w.current.Store(int32(i))
		switch w.results[i] = passed; {
		case c.Lock != nil:
			c.Lock.Lock()
			if w.cfg.Holding != nil {
				w.cfg.Holding(c.Name)
			}
			c.Lock.Unlock()
		case c.LeaderOnly && !leads || c.Works():
		case c.Excused != nil && c.Excused():
			w.results[i] = excused
		default:
			w.results[i] = failed
		}
	}
}

// worst returns a check that has reached its limit, or nil, and by how much. It prefers one that the whole node needs. A check
// that does not return waits for a lock, and so it is such a one.
func (w *Watchdog) worst() (stall *Stall, excess time.Duration) {
	if w.blocked >= defaultLimit {
		return &Stall{Name: w.cfg.Checks[w.blockedIn].Name, For: w.blocked}, w.blocked - defaultLimit
	}
	for i, failing := range w.failing {
		c := &w.cfg.Checks[i]
		limit := cmp.Or(c.Limit, defaultLimit)
		if c.LeaderOnly && failing >= limit<<w.doublings {
			stall = &Stall{Name: c.Name, LeaderOnly: true, For: failing}
		} else if !c.LeaderOnly && failing >= limit {
			return &Stall{Name: c.Name, For: failing}, failing - limit
		}
	}
	if known := w.Stall(); stall == nil && known != nil && known.LeaderOnly {
		w.doublings, w.lastStall = min(w.doublings+1, doublingsMax), time.Now()
	} else if stall == nil && time.Since(w.lastStall) > calmAfter {
		w.doublings = 0
	}
	return stall, 0
}
