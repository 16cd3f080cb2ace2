package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
)

const (
	// turnsScript names the script of this file, and its part of the history. A run has it only by its focus.
	turnsScript = "turns"
	turnsLists  = 24
	// turnsRunsMax bounds the runs of a long transaction in a cluster without faults. Each new leader may add one.
	turnsRunsMax = 3
	// turnsHealMax is the time after the last fault within which each long transaction must commit.
	turnsHealMax = 20 * sec
)

// turns is a script with long transactions, which read all lists, among short ones on two lists. The short ones go on
// until each long one has committed. The history must be strictly serializable.
type turns struct {
	*script
	r       *rand.Rand
	values  int // appended so far
	running int // long transactions that have not committed
}

// op returns a transaction that reads some lists, and appends to every second one.
func (w *turns) op(lists int, way history.Way) *history.Op {
	op := &history.Op{Workload: turnsScript, Kind: history.Txn, Way: way, Client: w.c.newClientID(), Invoke: w.c.k.now}
	for n, i := range w.r.Perm(turnsLists)[:lists] {
		key := fmt.Sprintf("%c/%s/%d", "amz"[i%3], turnsScript, i) // see workload.SplitKeys
		if op.Txn = append(op.Txn, history.Mop{Part: history.PartRead, Key: key}); n%2 == 0 || lists == 2 {
			w.values++
			op.Txn = append(op.Txn, history.Mop{Part: history.PartAppend, Key: key, Value: fmt.Sprint(w.values)})
		}
	}
	return op
}

func (w *turns) record(op *history.Op) {
	op.Return = w.c.k.now
	w.c.history = append(w.c.history, *op)
	w.c.k.mix(op.Version)
	w.c.k.logf("transaction of %d steps: %s %s", len(op.Txn), op.Type, op.Err)
}

// short makes transactions of which most take no lock.
func (w *turns) short(ctx context.Context, _ int64) error {
	for more := true; more; more = w.running > 0 {
		op := w.op(2, oneOf(w.r, history.Batched, history.Batched, history.ByGets))
		workload.Exec(ctx, w.Client, op)
		w.record(op)
		_ = w.proc.Sleep(ctx, time.Duration(between(w.r, 0, 100*ms)))
	}
	return nil
}

// long commits one long transaction. It begins again only if a fault has made a call fail. Among faults, it may also
// stall until its turn is over.
func (w *turns) long(ctx context.Context, _ int64) error {
	w.running++
	defer func() { w.running-- }()
	calm, limit := len(w.c.o.Faults)+len(w.c.o.Quirks) == 0, turnsHealMax
	if w.c.o.Loss > 0 || w.c.o.DelayedProposals > 0 { // these never end, and make calls time out
		calm, limit = false, healMax
	}
	deadline := w.c.k.now + limit
	for {
		op, runs := w.op(turnsLists, oneOf(w.r, history.ByGets, history.ByScans)), 0
		leaders := w.c.counts[happened]["leaders"]
		err := workload.ExecInteractive(ctx, w.Client, op, func(run int) error {
			if runs = run; !w.c.stopped {
				deadline = w.c.k.now + limit
			}
			w.expect(w.c.k.now < deadline, "a long transaction has not committed %d s after the last fault", limit/sec)
			w.expect(!calm || run <= turnsRunsMax+w.c.counts[happened]["leaders"]-leaders, "without faults, a long transaction needs run %d", run)
			if !calm && !w.c.stopped && run > 2 && chance(w.r, 0.002) {
				w.c.count("stalled long transactions")
				return w.proc.Sleep(ctx, 6*time.Second)
			}
			return w.proc.Sleep(ctx, 10*time.Millisecond)
		})
		op.Type, op.Err = workload.Outcome(err)
		w.record(op)
		w.expect(!calm || err == nil, "without faults, a long transaction has failed: %v", err)
		if err == nil {
			w.c.count(fmt.Sprint("long transactions that commit in run ", runs))
			return nil
		}
		if w.c.k.failure != nil {
			return errors.Join(err, w.c.k.failure)
		}
	}
}
