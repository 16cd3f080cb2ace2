package coordinator_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/txn/mvcc"
)

// A read gets past the intents of a failed coordinator when their limit passes, whenever it began to wait.
func TestRecoveryBeginsAtTheLimit(t *testing.T) {
	for delay := time.Duration(0); delay < 800*time.Millisecond; delay += 100 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			w, began := newWorld(t), time.Now()
			_, _ = w.coordinator(&dying{world: w, answered: true, left: 2}).Commit(t.Context(), tenant, write(1, "ab", "1"))
			time.Sleep(delay)
			w.read("a")
			if took := time.Since(began); took < 800*time.Millisecond || took > 860*time.Millisecond {
				t.Errorf("a read that began after %v ended after %v", delay, took)
			}
			w.checkClean()
		})
	}
}

// Each prewrite of the primary key takes a second. Only the first commit loses an attempt, and the first after a pause.
func TestSlowCommitsRaiseTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var attempts atomic.Int32
		slow := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			if writesPrimary(cmd) {
				attempts.Add(1)
				time.Sleep(time.Second)
			}
			return nil
		}})
		for i, want := range []int32{2, 1, 1, 1, 1, 1, 1, 1, 2} {
			if time.Sleep(time.Millisecond); want == 2 {
				time.Sleep(6 * time.Second)
			}
			_, err := slow.Commit(t.Context(), tenant, write(uint64(i), "ab", "1"))
			if got := attempts.Swap(0); err != nil || got != want {
				t.Errorf("commit %d: %d attempts, want %d: %v", i, got, want, err)
			}
		}
		slow.Drain()
		w.checkClean()
	})
}
