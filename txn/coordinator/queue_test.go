package coordinator_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// watchedLog calls a function before each proposal.
type watchedLog struct {
	txn.Engine
	before func(*internalpb.Command)
}

func (l watchedLog) Propose(ctx context.Context, id proto.RangeID, cmd *internalpb.Command) error {
	l.before(cmd)
	return l.Engine.Propose(ctx, id, cmd)
}

func (l watchedLog) ProposeAll(ctx context.Context, ids []proto.RangeID, cmds []*internalpb.Command, ended func(int, error)) {
	txntest.ProposeEach(ctx, l, ids, cmds, ended)
}

// newSlowWorld returns a world in which each log entry takes a millisecond.
func newSlowWorld(t *testing.T) *world {
	w := newWorld(t)
	w.counting.Engine = watchedLog{w.engine, func(*internalpb.Command) { time.Sleep(time.Millisecond) }}
	return w
}

// intercepted calls a function before it sends a command. If that fails, the command is lost.
type intercepted struct {
	*world
	before func(*mvcc.Command) error
}

func (i intercepted) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	if err := i.before(cmd); err != nil {
		return nil, err
	}
	return i.world.Send(ctx, cmd)
}

// Transactions behind an intent commit in the order of their requests, even if they arrive in another order, as
// retries do. Each is woken by the one before it, not by a timeout.
func TestWaitingTransactionsCommitInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, release := newSlowWorld(t), make(chan struct{})
		holder := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			if cmd.Settles {
				<-release
			}
			return nil
		}})
		if _, err := holder.Commit(t.Context(), tenant, write(100, "ab", "0")); err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		versions := make([]uint64, 20)
		for i := range versions {
			time.Sleep(time.Millisecond)
			r := write(uint64(i), "ab", "1")
			all.Go(func() {
				time.Sleep(time.Duration(i*7%20) * 10 * time.Millisecond)
				versions[i] = w.commit(r).Version
			})
		}
		time.Sleep(700 * time.Millisecond) // within the time limits
		close(release)
		began := time.Now()
		all.Wait()
		if took := time.Since(began); !slices.IsSorted(versions) || took > 100*time.Millisecond {
			t.Errorf("after %s, the versions are %d", took, versions)
		}
		holder.Drain()
		w.checkClean()
	})
}

// With many transactions on a few keys, some waited for seconds. Those with two keys in one range must get both.
func TestContendedTransactionsWaitAboutEqually(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, each = 128, 4
		w, took := newSlowWorld(t), make([]time.Duration, callers*each)
		w.split("e")
		var all sync.WaitGroup
		var ids atomic.Uint64
		for c := range callers {
			r := rand.New(rand.NewPCG(uint64(c), 0))
			all.Go(func() {
				for n := range each {
					p, began := r.Perm(6), time.Now()
					w.commit(write(ids.Add(1), string([]byte{'a' + byte(p[0]), 'a' + byte(p[1])}), "1"))
					took[c*each+n] = time.Since(began)
				}
			})
		}
		all.Wait()
		// A transaction has its keys for at most five log entries, and waits for each other caller at most once.
		if slowest := slices.Max(took); slowest > callers*5*time.Millisecond {
			t.Errorf("a transaction took %s", slowest)
		}
		w.checkClean()
	})
}

// Each first attempt that meets an intent is aborted, which wakes the front of the key's queue. These wake-ups must not
// postpone the recovery of the intent.
func TestBusyKeyOfAFailedTransactionIsRecovered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		dead := w.coordinator(&dying{world: w, answered: true, left: 2})
		_, _ = dead.Commit(t.Context(), tenant, write(1, "ab", "1"))
		began, waited := time.Now(), make(chan time.Duration, 1)
		go func() { w.read("a"); waited <- time.Since(began) }()
		var writers sync.WaitGroup
		for id := uint64(2); len(waited) == 0 && id < 400; id++ {
			writers.Go(func() { _, _ = w.whole.Commit(t.Context(), tenant, write(id, "ca", "2")) })
			time.Sleep(40 * time.Millisecond)
		}
		if d := <-waited; d > time.Second {
			t.Errorf("a read has waited %v for an intent with a time limit of 0.8 s", d)
		}
		writers.Wait()
		w.readAll()
		w.checkClean()
	})
}
