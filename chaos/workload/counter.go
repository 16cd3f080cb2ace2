package workload

import (
	"math/rand/v2"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	// clients that share a counter, including one reader; more would have too many conflicts
	counterGroup = 3
	counterOps   = 1000
	// writes of unknown outcome until the key is replaced; each widens the range of valid sums
	counterInfos  = 8
	counterReads  = 5 // one in so many operations is a read
	counterAddend = 9 // largest addend
)

// counter: clients add to sums. Each addition succeeds only if no other client has changed the sum since the read.
type counter struct{ groups }

func newCounter(o Options) Workload {
	key := rotating{opsMax: o.keyOps(counterOps), infosMax: counterInfos}
	b := newBase("counter", o, 2*counterGroup)
	return &counter{newGroups(b, counterGroup, history.Count, key)}
}

// Draw implements Workload.
func (w *counter) Draw(r *rand.Rand, place int) history.Op {
	c := w.of(place)
	if r.IntN(counterReads) == 0 || onlyReads(r, place, counterGroup) {
		return w.op(history.Count, c.pick(r))
	}
	op := w.op(history.Incr, c.keyForWrite())
	op.Arg = strconv.Itoa(1 + r.IntN(counterAddend))
	return op
}
