package sim

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// nemesis injects the faults of the plan. Each fault is undone after a while.
type nemesis struct {
	c       *cluster
	stopped bool
	quiet   int64          // no other fault of the plan begins before this time
	undo    map[int]func() // how to undo the faults in progress
	next    int            // number of the newest fault in undo
	plan    []Entry        // faults injected so far
	moments map[string]int // number of calls of moment, by event and store
	counts  map[string]int // faults by class
	idle    map[string]int // faults that found nothing to break, or were not allowed, by class
}

// injection is one fault of the plan. All its random draws, also later ones, come from its own stream.
type injection struct {
	*nemesis
	r     *rand.Rand
	class string
}

// faultClass is a kind of fault that a run may have.
type faultClass struct {
	name   string
	weight int // relative frequency in a drawn plan
	run    func(*injection)
}

func faultClasses() []faultClass {
	return slices.Concat(processFaults(), netFaults(), diskFaults(), rangeFaults())
}

func classOf(name string) *faultClass {
	for _, f := range faultClasses() {
		if f.name == name {
			return &f
		}
	}
	return nil
}

func newNemesis(c *cluster) *nemesis {
	n := &nemesis{c: c, undo: map[int]func(){}, moments: map[string]int{}, counts: map[string]int{},
		idle: map[string]int{}}
	r := c.k.rng("clocks", 0)
	for _, i := range r.Perm(len(c.stores))[:(len(c.stores)-1)/2] {
		c.stores[i].clock.wrong = true
	}
	for _, s := range c.stores { // clocks differ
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
	classes := map[string]faultClass{}
	for _, f := range faultClasses() {
		classes[f.name] = f
	}
	for _, e := range plan {
		if e.Class == momentClass {
			continue
		}
		n.c.k.after(e.At-n.c.k.now, 0, "fault", func() {
			if n.stopped {
				return
			}
			n.record(e)
			in := &injection{nemesis: n, r: rand.New(rand.NewPCG(e.Seed, 0)), class: e.Class}
			if n.c.k.now < n.quiet {
				in.noEffect("an earlier fault must run undisturbed")
				return
			}
			f := classes[e.Class]
			f.run(in)
		})
	}
}

func (n *nemesis) record(e Entry) {
	n.plan = append(n.plan, e)
	n.counts[e.Class]++
	n.c.count.faults++
	n.c.k.note("%s", e.String())
}

// noEffect records that the fault had no effect, and why.
func (n *injection) noEffect(why string) {
	n.idle[n.class]++
	n.counts[n.class]--
	n.c.count.faults--
	n.c.k.note("%s does nothing: %s", n.class, why)
}

// later schedules mend, which undoes a fault, in d ns. It runs earlier if the nemesis stops before.
func (n *nemesis) later(d int64, mend func()) {
	n.next++
	id := n.next
	n.undo[id] = mend
	n.c.k.after(d, 0, "mend", func() {
		if undo := n.undo[id]; undo != nil {
			delete(n.undo, id)
			undo()
		}
	})
}

// stop undoes all faults. It restarts each store with a flipped bit, so that the damage is detected.
func (n *nemesis) stop() {
	n.stopped = true
	for id := 1; id <= n.next; id++ {
		if undo := n.undo[id]; undo != nil {
			delete(n.undo, id)
			undo()
		}
	}
	for _, s := range slices.Clone(n.c.stores) {
		s.disk.FailAfter(0, nil)
		if s.rotten && !s.lost {
			if s.up {
				s.crash(0, false)
			}
			s.boot()
		}
	}
}

// store picks a store that is not lost.
func (n *injection) store() *store {
	for {
		if s := n.c.stores[n.r.IntN(len(n.c.stores))]; !s.lost {
			return s
		}
	}
}

func (n *injection) leader() (leaderStatus, bool) {
	all := n.c.leaders()
	if len(all) == 0 {
		return leaderStatus{}, false
	}
	return all[n.r.IntN(len(all))], true
}

// moment is called when a rare event, named by what, begins or ends on a store. In runs with crashes, a crash follows
// one in 25 of these calls within 3 ms, so that a disk is sometimes left with the event half done. The choice depends
// only on the seed, the event, the store and the number of the call.
func (n *nemesis) moment(s *store, what string) {
	if n.stopped {
		return
	}
	place := fmt.Sprintf("%s/%d", what, s.id)
	n.moments[place]++
	place = fmt.Sprintf("%s/%d", place, n.moments[place])
	h := fnv.New64a()
	_, _ = h.Write([]byte(place)) // never fails
	e := Entry{At: n.c.k.now, Class: momentClass, Seed: n.c.k.seed ^ h.Sum64(), Place: place}
	in := &injection{nemesis: n, r: rand.New(rand.NewPCG(e.Seed, 1)), class: momentClass}
	if !in.due(place) {
		return
	}
	n.record(e)
	life := s.life
	n.c.k.after(between(in.r, 0, 3*ms), 0, "crash", func() {
		if !n.stopped && s.life == life {
			in.crash(s)
		}
	})
}

// due tells whether a crash follows the call of moment that place identifies (see Entry.Place).
func (n *injection) due(place string) bool {
	drawn := n.r.IntN(25) == 0 // drawn also when the plan decides, so that later draws stay the same
	if n.c.o.Planned {
		return slices.ContainsFunc(n.c.o.Plan, func(e Entry) bool { return e.Place == place })
	}
	return drawn && slices.Contains(n.c.o.Faults, "crash")
}

// other picks a store with a follower of l's range.
func (n *injection) other(l leaderStatus) proto.StoreID {
	var others []proto.StoreID
	for _, r := range l.Descriptor.Replicas {
		if id := proto.StoreID(r.StoreId); id != l.store.id {
			others = append(others, id)
		}
	}
	if len(others) == 0 {
		return l.store.id
	}
	return others[n.r.IntN(len(others))]
}
