package workload

import (
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	setOps   = 500 // operations on one set, because a read returns all of it
	setReads = 15  // one in so many operations is a read
	oldReads = 5   // one in so many reads is of an earlier set, which no longer grows
	noLimit  = 1 << 30
)

// set: clients add elements, each under a key of its own, and read all elements at one timestamp.
type set struct {
	base
	rotating
}

func newSet(o Options) Workload {
	w := &set{base: newBase("set", o, 3)}
	w.rotating = rotating{name: w.prefix + "0", opsMax: o.keyOps(setOps), infosMax: noLimit}
	return w
}

// Draw implements Workload.
func (w *set) Draw(r *rand.Rand, place int) history.Op {
	if r.IntN(setReads) == 0 || onlyReads(r, place, w.clients) {
		return w.op(history.Set, w.pick(r))
	}
	op := w.op(history.Add, w.keyForWrite())
	op.Arg = w.value(place)
	return op
}

// pick returns the current key, or sometimes an earlier one.
func (r *rotating) pick(random *rand.Rand) string {
	if random.IntN(oldReads) == 0 {
		return r.key(random.IntN(r.generation + 1))
	}
	return r.key(r.generation)
}

// Final implements Workload.
func (w *set) Final() []history.Op { return w.reads(history.Set, w.keys()) }
