package sim

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/vipkv/vipkv/proto"
)

// nemesis injects the faults of the plan. Most faults are undone after a while.
type nemesis struct {
	c           *cluster
	stopped     bool           // the phase with faults is over
	quietUntil  int64          // faults of the plan that are due before this time are skipped
	undo        []func()       // idempotent functions that undo the faults
	plan        []Entry        // faults injected so far
	crashPoints map[string]int // number of calls of crashPoint, by event and store
}

// injection is one fault of the plan. All its random draws, including those of its later steps, come from its own
// random source r.
type injection struct {
	*nemesis
	r          *rand.Rand
	skipReason string // why the fault had no effect; empty if it had one
}

// faultClass is a kind of fault that a run may have.
type faultClass struct {
	name   string
	weight int // relative frequency in a drawn plan
	run    func(*injection)
}

func faultClasses() []faultClass { return slices.Concat(commonFaults(), zoneFaults()) }

// commonFaults returns the classes that every run may have.
func commonFaults() []faultClass {
	return slices.Concat(processFaults(), netFaults(), diskFaults(), rangeFaults(), policyFaults())
}

func classOf(name string) *faultClass {
	for _, f := range faultClasses() {
		if f.name == name {
			return &f
		}
	}
	return nil
}

// newNemesis also makes the stores' clocks imprecise, and marks a minority of them as faulty.
func newNemesis(c *cluster) *nemesis {
	n := &nemesis{c: c, crashPoints: map[string]int{}}
	r := c.k.rng("clocks", 0)
	for _, i := range r.Perm(len(c.stores))[:(len(c.stores)-1)/2] {
		c.stores[i].clock.faulty = true
	}
	for _, s := range c.stores { // each clock gets its own rate and offset
		s.clock.setRate(0.95 + 0.1*r.Float64())
		s.clock.jump(between(r, -c.o.ClockSpread, c.o.ClockSpread))
	}
	return n
}

// start schedules the faults of the plan.
func (n *nemesis) start() {
	plan := n.c.o.Plan
	if !n.c.o.Planned {
		plan = drawPlan(n.c.k, n.c.o)
	}
	for _, e := range plan {
		if e.Class == crashPointClass { // crashPoint injects these
			continue
		}
		n.after(e.At-n.c.k.now, "fault", func() {
			n.record(e)
			in := &injection{nemesis: n, r: rand.New(rand.NewPCG(e.Seed, 0))}
			if in.require(n.c.k.now >= n.quietUntil, "an earlier fault must run alone") {
				classOf(e.Class).run(in)
			}
			in.count(e.Class)
		})
	}
}

func (n *nemesis) record(e Entry) {
	n.plan = append(n.plan, e)
	n.c.k.logf("%s", e.String())
}

// require returns ok. If ok is false, it records that the fault has no effect, and the reason.
func (n *injection) require(ok bool, reason string) bool {
	if !ok {
		n.skipReason = reason
	}
	return ok
}

// count counts the fault for the report.
func (n *injection) count(class string) {
	if n.skipReason != "" {
		n.c.counts.add(noEffect, class, 1)
		n.c.k.logf("%s does nothing: %s", class, n.skipReason)
		return
	}
	n.c.counts.add(injected, class, 1)
	n.c.count("faults")
}

// after schedules a further step of a fault. The step is skipped if the nemesis has stopped by then.
func (n *nemesis) after(d int64, kind string, step func()) {
	n.c.k.after(d, 0, kind, func() {
		if !n.stopped {
			step()
		}
	})
}

// undoAfter schedules undo, which ends a fault, in d ns. If the nemesis stops earlier, nemesis.stop calls undo.
func (n *nemesis) undoAfter(d int64, undo func()) {
	undo = sync.OnceFunc(undo)
	n.undo = append(n.undo, undo)
	n.c.k.after(d, 0, "mend", undo)
}

// stop undoes all faults. It restarts each store with a flipped bit, so that the damage is detected.
func (n *nemesis) stop() {
	n.stopped = true
	for _, undo := range n.undo {
		undo()
	}
	for _, s := range slices.Clone(n.c.stores) {
		s.disk.FailAfter(0, nil)
		if s.corrupted && !s.lost {
			if s.up {
				s.crash(0, false)
			}
			s.boot()
		}
	}
}

// pickStore picks a store that is not lost.
func (n *injection) pickStore() *store {
	for {
		if s := oneOf(n.r, n.c.stores...); !s.lost {
			return s
		}
	}
}

// pickLeader picks a range that has a leader. It returns false if there is none.
func (n *injection) pickLeader() (leaderStatus, bool) {
	all := n.c.leaders()
	if len(all) == 0 {
		return leaderStatus{}, false
	}
	return oneOf(n.r, all...), true
}

// atLeader returns a fault that calls run on a random range that has a leader.
func atLeader(run func(*injection, leaderStatus)) func(*injection) {
	return func(n *injection) {
		if l, ok := n.pickLeader(); n.require(ok, "no range has a leader") {
			run(n, l)
		}
	}
}

// crashPoint is called when a rare multi-step operation, such as the installation of a range snapshot, reaches the step
// eventName on a store. If the run has the fault class "crash", one call in 25 crashes the store within 3 ms, so that
// the operation is sometimes left half done. Whether a call crashes the store depends only on the seed, eventName, the
// store and the number of the call.
func (n *nemesis) crashPoint(s *store, eventName string) {
	if n.stopped {
		return
	}
	point := fmt.Sprintf("%s/%d", eventName, s.id)
	n.crashPoints[point]++
	point = fmt.Sprintf("%s/%d", point, n.crashPoints[point])
	h := fnv.New64a()
	_, _ = h.Write([]byte(point)) // never fails
	e := Entry{At: n.c.k.now, Class: crashPointClass, Seed: n.c.k.seed ^ h.Sum64(), Point: point}
	in := &injection{nemesis: n, r: rand.New(rand.NewPCG(e.Seed, 1))}
	if !in.shouldCrash(point) {
		return
	}
	n.record(e)
	in.count(crashPointClass)
	in.crashAfter(between(in.r, 0, 3*ms), "crash", s)
}

// shouldCrash tells whether a crash follows the call of crashPoint that point identifies (see Entry.Point).
func (n *injection) shouldCrash(point string) bool {
	drawn := n.r.IntN(25) == 0 // drawn even with a fixed plan, so that later draws stay the same
	if n.c.o.Planned {
		return slices.ContainsFunc(n.c.o.Plan, func(e Entry) bool { return e.Point == point })
	}
	return drawn && slices.Contains(n.c.o.Faults, "crash")
}

// pickFollower picks a store with a follower of l's range, or the leader's store if there is none.
func (n *injection) pickFollower(l leaderStatus) proto.StoreID {
	var others []proto.StoreID
	for _, r := range l.Descriptor.Replicas {
		if id := proto.StoreID(r.StoreId); id != l.store.id {
			others = append(others, id)
		}
	}
	if len(others) == 0 {
		return l.store.id
	}
	return oneOf(n.r, others...)
}
