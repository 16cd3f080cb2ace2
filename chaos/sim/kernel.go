package sim

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sort"
)

// Virtual time is in nanoseconds since the start of the run.
const (
	us  = int64(1_000)
	ms  = int64(1_000_000)
	sec = int64(1_000_000_000)
)

// event is a function that runs at a moment of virtual time. Events of the same moment run in the order in which
// they were scheduled.
type event struct {
	at   int64  // virtual time
	node int    // the store or client that the event belongs to; 0: the simulation itself
	kind string // a label, which goes into kernel.trace
	run  func()
}

// kernel executes events in the order of their virtual times, in one goroutine.
type kernel struct {
	seed     uint64
	now      int64
	events   []*event                         // pending events, sorted so that the next one is last
	executed uint64                           // number of events executed
	trace    uint64                           // hash of all events so far, for comparing runs
	failure  error                            // the first failure; it ends the run
	current  *fiber                           // the running fiber; nil in events outside of fibers
	checker  string                           // name of the checker that reported the failure
	log      func(format string, args ...any) // nil: quiet
}

const fnvPrime = 1099511628211

// mix adds v to the hash k.trace.
func (k *kernel) mix(v uint64) { k.trace = (k.trace ^ v) * fnvPrime }

func (k *kernel) mixString(s string) {
	for i := range len(s) {
		k.mix(uint64(s[i]))
	}
}

// rng returns the random source for one purpose, such as the network or client n. Draws from one source do not change
// the numbers of another.
func (k *kernel) rng(purpose string, n int) *rand.Rand {
	h := fnv.New64a()
	fmt.Fprintf(h, "%s/%d", purpose, n)
	return rand.New(rand.NewPCG(k.seed, h.Sum64()))
}

// after schedules run in d ns. node is the store or client that it belongs to; 0 is for events of the simulation
// itself.
func (k *kernel) after(d int64, node int, kind string, run func()) {
	e := &event{at: k.now + max(d, 0), node: node, kind: kind, run: run}
	// e goes before the events of the same moment, and so runs after them.
	i := sort.Search(len(k.events), func(i int) bool { return k.events[i].at <= e.at })
	k.events = slices.Insert(k.events, i, e)
}

// runUntil executes events until the virtual time end, a failure, or an event after which done returns true. If done is
// nil and the run has not failed, the time then advances to end.
func (k *kernel) runUntil(end int64, done func() bool) {
	for k.failure == nil && len(k.events) > 0 && k.events[len(k.events)-1].at <= end {
		e := k.events[len(k.events)-1]
		k.events = k.events[:len(k.events)-1]
		k.now = e.at
		k.executed++
		k.mix(uint64(e.at))
		k.mix(uint64(e.node))
		k.mixString(e.kind)
		e.run()
		if done != nil && done() {
			return
		}
	}
	if done == nil && k.failure == nil {
		k.now = max(k.now, end)
	}
}

// fail ends the run with a failure that belongs to no specific checker. It is reported under Invariant.
func (k *kernel) fail(format string, args ...any) { k.failCheck(Invariant, format, args...) }

// failCheck ends the run because a checker found a violation. The first failure is kept.
func (k *kernel) failCheck(checker, format string, args ...any) {
	if k.failure == nil {
		k.checker = checker
		k.failure = fmt.Errorf("at %.6fs: %w", float64(k.now)/1e9, fmt.Errorf(format, args...))
	}
}

// unexpectedError is the panic value of mustSucceed.
type unexpectedError struct{ error }

// mustSucceed ends the run if err is not nil. It is for steps that no fault can affect, such as encoding. Run reports
// the error with the stack.
func mustSucceed(err error) {
	if err != nil {
		panic(unexpectedError{err})
	}
}

// must is mustSucceed for a step with a result.
func must[T any](result T, err error) T {
	mustSucceed(err)
	return result
}

// logf writes a line to the log of the run, if it has one.
func (k *kernel) logf(format string, args ...any) {
	if k.log != nil {
		k.log("%12.6f "+format, append([]any{float64(k.now) / 1e9}, args...)...)
	}
}

// between returns a random number in [lo, hi), or lo if the interval is empty.
func between(r *rand.Rand, lo, hi int64) int64 {
	if hi <= lo {
		return lo
	}
	return lo + r.Int64N(hi-lo)
}

// drawDelay draws a delay between lo and hi. One delay in a hundred is longer by up to 10*hi.
func drawDelay(r *rand.Rand, lo, hi int64) int64 {
	d := between(r, lo, hi)
	if r.IntN(100) == 0 {
		d += between(r, 0, 10*hi)
	}
	return d
}

func chance(r *rand.Rand, p float64) bool { return r.Float64() < p }

// oneOf draws one of the items.
func oneOf[T any](r *rand.Rand, items ...T) T { return items[r.IntN(len(items))] }
