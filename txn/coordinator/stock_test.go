package coordinator_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const farTrip = 40 * time.Millisecond

// farNode is a coordinator whose oracle is farTrip away. Its ranges answer at once.
type farNode struct {
	*world
	*coordinator.Coordinator
	since             atomic.Uint64 // for Config.PrimarySince
	gone              atomic.Bool   // the oracle does not answer
	refills, attempts atomic.Int32
}

// newFarNode returns a node whose stock has just been filled.
func newFarNode(w *world) *farNode {
	n, cfg := &farNode{world: w}, coordinator.DefaultConfig()
	cfg.Ranges, cfg.Oracle, cfg.OracleIsFar = n, n, func() bool { return true }
	cfg.PrimarySince = func(proto.TenantID) proto.Timestamp { return proto.Timestamp(n.since.Load()) }
	n.Coordinator = coordinator.New(cfg)
	w.t.Cleanup(n.Drain)
	n.timed(write(100, "ab", "0"))
	return n
}

func (n *farNode) Timestamps(ctx context.Context, count int) (proto.Timestamp, error) {
	if count > 1 {
		n.refills.Add(1)
	}
	if n.gone.Load() {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	time.Sleep(farTrip / 2)
	defer time.Sleep(farTrip / 2)
	return n.clock.Timestamps(ctx, count)
}

func (n *farNode) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	if r, ok := cmd.Message.(*internalpb.PrewriteRequest); ok && r.Part.RequestId != nil {
		n.attempts.Add(1)
	}
	return n.world.Send(ctx, cmd)
}

// timed commits a request, which must succeed in one attempt at most, and returns how long that took.
func (n *farNode) timed(r *vipkvpb.CommitRequest) time.Duration {
	n.t.Helper()
	began, before := time.Now(), n.attempts.Load()
	if _, err := n.Commit(n.t.Context(), tenant, r); err != nil || n.attempts.Load() > before+1 {
		n.t.Fatalf("%v after %d attempts", err, n.attempts.Load()-before)
	}
	defer synctest.Wait()
	return time.Since(began)
}

func TestStockSavesTheTripToTheOracle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFarNode(newWorld(t))
		for i := range uint64(30) {
			if took := n.timed(write(i, "ab", "1")); took != 0 {
				t.Errorf("commit %d took %v", i, took)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if refills := n.refills.Load(); refills > 13 {
			t.Errorf("%d refills in 3 s", refills)
		}
		n.Drain()
		n.checkClean()
	})
}

// The time limit of 800 ms would have passed if it counted from the id.
func TestOldStockCostsNoAttempt(t *testing.T) {
	for idle, want := range map[time.Duration]time.Duration{900 * time.Millisecond: 0, time.Second: farTrip, time.Hour: farTrip} {
		synctest.Test(t, func(t *testing.T) {
			n := newFarNode(newWorld(t))
			time.Sleep(idle)
			if took := n.timed(write(1, "ab", "1")); took != want || n.readAll() != "11" {
				t.Errorf("after %v, a commit took %v and left %q", idle, took, n.readAll())
			}
		})
	}
}

func TestNothingIsReadAtATimestampFromTheStock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFarNode(newWorld(t))
		latest := n.commit(write(1, "abc", "1")).Version // on another node
		if at, err := n.Begin(t.Context()); err != nil || uint64(at) <= latest {
			t.Errorf("a snapshot at %d misses the commit at %d: %v", at, latest, err)
		}
		n.timed(given(given(write(2, "", ""), "a", latest), "c", latest))
		n.timed(checked(write(3, "ab", "2"), "c", latest))
		if _, err := n.Commit(t.Context(), tenant, given(write(4, "", ""), "c", 0)); err == nil {
			t.Error("a key that exists was found to be absent")
		}
	})
}

func TestStockFromBeforeASwitchIsNotUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, switchHere := newSwitchedWorld(t)
		n := newFarNode(w)
		switchHere()
		now, _ := w.clock.Timestamps(t.Context(), 1)
		n.since.Store(uint64(now))
		if n.timed(write(1, "ab", "1")); n.readAll() != "11" {
			t.Errorf("the commit has left %q", n.readAll())
		}
	})
}

func TestOneRefillWaitsForAnOracleThatIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFarNode(newWorld(t))
		time.Sleep(time.Second)
		n.gone.Store(true)
		var wg sync.WaitGroup
		for i := range uint64(1000) {
			wg.Go(func() {
				if _, err := n.Commit(t.Context(), tenant, write(i, "ab", "1")); !errors.Is(err, context.DeadlineExceeded) {
					t.Error(err)
				}
			})
		}
		if wg.Wait(); n.refills.Load() != 2 {
			t.Errorf("%d refills, with the first", n.refills.Load())
		}
	})
}
