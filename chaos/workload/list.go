package workload

import (
	"math/rand/v2"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	listKeys  = 3 // lists in use at a time
	listSteps = 4 // maximum number of steps in a transaction
)

// list is a workload in which transactions append to lists and read them. The content of a list shows the order of its
// appends. After a number of transactions, all listKeys lists are replaced by new ones.
type list struct {
	*base
	lists *rotating // the common part of the lists' keys
	// skew makes each transaction read all lists and append to one, which provokes write skew.
	skew bool
	ways []history.Way // Draw picks one at random for each transaction
}

func newList(name string, skew bool, ways ...history.Way) func(Options) Workload {
	return func(o Options) Workload {
		b := newBase(name, o, 4)
		return &list{b, b.newKey(o.Tenant, name, history.Txn), skew, ways}
	}
}

// Draw implements Workload.
func (w *list) Draw(r *rand.Rand, _ int) history.Op {
	op := w.op(history.Txn, "")
	op.Way = w.ways[r.IntN(len(w.ways))]
	lists := w.lists.keyForWrite()
	step := func(i int, appends bool) {
		m := history.Mop{Part: history.PartRead, Key: spread(w.Prefix, lists, i)}
		if appends {
			w.valueCount++
			m.Part, m.Value = history.PartAppend, strconv.Itoa(w.valueCount)
		}
		op.Txn = append(op.Txn, m)
	}
	if w.skew {
		for i := range listKeys {
			step(i, false)
		}
		step(r.IntN(listKeys), true)
		return op
	}
	for range 1 + r.IntN(listSteps) {
		step(r.IntN(listKeys), r.IntN(2) == 0)
	}
	return op
}

// Final implements Workload. It reads each list in a transaction of its own.
func (w *list) Final() (ops []history.Op) {
	for _, lists := range w.lists.keys() {
		for i := range listKeys {
			ops = append(ops, w.readTxn([]string{spread(w.Prefix, lists, i)}))
		}
	}
	return ops
}
