package workload

import (
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	listKeys  = 3   // lists in use at a time
	listOps   = 120 // transactions until the lists are replaced: an append rewrites its whole list
	listSteps = 4   // most steps of one transaction
)

// list: transactions append to lists and read them. The content of a list shows the order of its appends. Lists in
// use at the same time are replaced together.
type list struct {
	base
	rotating
}

func newList(o Options) Workload {
	w := &list{base: newBase("list-append", o, 4)}
	w.rotating = rotating{name: w.prefix + "0", opsMax: o.keyOps(listOps), infosMax: noLimit}
	return w
}

// Draw implements Workload.
func (w *list) Draw(r *rand.Rand, _ int) history.Op {
	op := w.op(history.Txn, "")
	lists := w.keyForWrite()
	for range 1 + r.IntN(listSteps) {
		m := history.Mop{Part: history.PartRead, Key: listKey(lists, r.IntN(listKeys))}
		if r.IntN(2) == 0 {
			w.values++
			m.Part, m.Value = history.PartAppend, strconv.Itoa(w.values)
		}
		op.Txn = append(op.Txn, m)
	}
	return op
}

func listKey(lists string, i int) string { return fmt.Sprintf("%s/%d", lists, i) }

// Final implements Workload. It reads each list alone, because they may be in different ranges by now.
func (w *list) Final() (ops []history.Op) {
	for _, lists := range w.keys() {
		for i := range listKeys {
			ops = append(ops, w.readTxn([]string{listKey(lists, i)}))
		}
	}
	return ops
}
