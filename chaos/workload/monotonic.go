package workload

import (
	"fmt"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

// monotonicGroup is how many clients share a key.
const monotonicGroup = 4

// monotonic: in each group of clients one writes increasing values, and the others must never read a decrease.
type monotonic struct{ groups }

func newMonotonic(o Options) Workload {
	b := newBase("monotonic", o, monotonicGroup)
	return &monotonic{newGroups(b, monotonicGroup, history.Read, registerKey(o))}
}

// Draw implements Workload.
func (w *monotonic) Draw(_ *rand.Rand, place int) history.Op {
	group := w.of(place)
	if place%monotonicGroup > 0 {
		return w.op(history.Read, group.keyForRead())
	}
	op := w.op(history.Write, group.keyForWrite())
	w.values++
	op.Arg = fmt.Sprintf("%s%09d", w.prefix, w.values)
	return op
}
