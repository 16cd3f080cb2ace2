package coordinator_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// newCountedWorld returns a world in which each log entry takes a millisecond, and the number of its entries.
func newCountedWorld(t *testing.T) (*world, *atomic.Int64) {
	w, entries := newWorld(t), new(atomic.Int64)
	w.counting.Engine = watchedLog{w.engine, func(*internalpb.Command) {
		entries.Add(1)
		time.Sleep(time.Millisecond)
	}}
	return w, entries
}

// One log entry for each range finishes the marks of many transactions, even if their range was split meanwhile.
func TestFinishedTransactionsShareALogEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, entries := newCountedWorld(t)
		for i, letters := range []string{"ca", "da", "cb", "db", "ca"} {
			w.commit(write(uint64(i), letters, "1"))
			time.Sleep(10 * time.Millisecond)
		}
		w.split("d")
		settled, size := entries.Swap(0), len(w.stored())
		time.Sleep(time.Second)
		const listBytes = 4 // of a mark's list with one key
		if freed := size - len(w.stored()); settled != 5*4 || entries.Load() != 2 || freed != 5*listBytes {
			t.Errorf("%d entries, then %d that free %d bytes", settled, entries.Load(), freed)
		}
		w.checkClean()
	})
}

// A transaction on two contended keys took six log entries. Now it makes no attempt that must fail, and each of its
// prewrites can share an entry with the commit of the previous transaction.
func TestContendedKeysChangeHandsInOneLogEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, each = 16, 20
		w, entries := newCountedWorld(t)
		var all sync.WaitGroup
		for c := range uint64(callers) {
			all.Go(func() {
				for n := range uint64(each) {
					w.commit(write(c*each+n, "ab", "1"))
				}
			})
		}
		all.Wait()
		w.checkClean()
		if n := float64(entries.Load()) / (callers * each); n > 3.3 {
			t.Errorf("%.1f log entries for each transaction", n)
		}
	})
}

// On a busy store, each range has about one log entry in flight, which the steps of transactions share.
func TestTransactionsShareLogEntriesOnABusyStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, entries := newCountedWorld(t)
		for _, key := range []string{"d", "e", "f"} {
			w.split(key)
		}
		var all sync.WaitGroup
		for i := range 500 { // in 25 ms
			r := write(uint64(i), []string{"ab", "cd", "ef"}[i%3], "1")
			for _, m := range r.Mutations {
				m.Key = fmt.Append(m.Key, i)
			}
			all.Go(func() { w.commit(r) })
			time.Sleep(50 * time.Microsecond)
		}
		all.Wait()
		w.checkClean()
		if n := entries.Load(); n > 6*25*2 {
			t.Errorf("%d log entries in six ranges", n)
		}
	})
}

// After the primary key's range had refused an ordered attempt, the attempt still waited for its other keys and locked
// them.
func TestRefusedTransactionLocksNoFurtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSlowWorld(t)
		var ordered atomic.Int32
		c := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			if _, ok := cmd.Message.(*internalpb.PrewriteRequest); ok && cmd.NoWait {
				return rpcerr.Throttled("the parallel attempt fails", 0)
			} else if ok {
				ordered.Add(1)
			}
			return nil
		}})
		_, err := c.Commit(t.Context(), tenant, given(write(1, "ab", "1"), "a", 5))
		if _, ok := errors.AsType[*rpcerr.ConditionFailedError](err); !ok || ordered.Load() != 1 {
			t.Errorf("after %d prewrites in order: %v", ordered.Load(), err)
		}
	})
}
