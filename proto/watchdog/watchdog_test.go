package watchdog

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// lock is a mutex whose waiters let virtual time pass.
type lock chan struct{}

func (l lock) Lock()   { l <- struct{}{} }
func (l lock) Unlock() { <-l }

// node is what a watchdog sees and does.
type node struct {
	*Watchdog
	lock                                                                lock
	loopStuck, oracleStuck, excused, follows, overloaded, indispensable atomic.Bool
	reports, handOvers                                                  atomic.Int32
	ended                                                               atomic.Bool
}

func inNode(t *testing.T, test func(*testing.T, *node)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{lock: make(lock, 1)}
		not := func(b *atomic.Bool) func() bool { return func() bool { return !b.Load() } }
		n.Watchdog = New(Config{Leads: not(&n.follows), Overloaded: n.overloaded.Load, Dispensable: not(&n.indispensable),
			Report: func(*Stall) { n.reports.Add(1) }, HandOver: func(context.Context, *Stall) { n.handOvers.Add(1) },
			Checks: []Check{{Name: "the lock", Lock: n.lock}, {Name: "the loop", Works: not(&n.loopStuck)},
				{Name: "the oracle", Works: not(&n.oracleStuck), LeaderOnly: true, Excused: n.excused.Load}}})
		go func() { n.ended.Store(n.Run(t.Context()) != nil) }()
		time.Sleep(time.Second + time.Millisecond)
		test(t, n)
	})
}

// expect waits, and then requires the name of the stall, which may be empty, and whether the node has ended.
func (n *node) expect(t *testing.T, after time.Duration, name string, ended bool) {
	t.Helper()
	time.Sleep(after)
	got := ""
	if s := n.Stall(); s != nil {
		got = s.Name
	}
	if got != name || n.ended.Load() != ended || name != "" && (n.reports.Load() == 0 || n.handOvers.Load() == 0) {
		t.Fatalf("stall %q, ended %v, %d reports, %d transfers", got, n.ended.Load(), n.reports.Load(), n.handOvers.Load())
	}
}

func TestHeldLockEndsTheNode(t *testing.T) {
	inNode(t, func(t *testing.T, n *node) {
		n.lock.Lock()
		defer n.lock.Unlock()
		n.expect(t, 3*time.Second, "", false)
		n.expect(t, 2*time.Second, "the lock", false)
		n.expect(t, 3*time.Second, "the lock", true)
	})
}

func TestShortStallsDoNotAddUp(t *testing.T) {
	inNode(t, func(t *testing.T, n *node) {
		for range 20 {
			n.lock.Lock()
			n.expect(t, 3*time.Second, "", false)
			n.lock.Unlock()
			n.loopStuck.Store(true)
			n.expect(t, 3*time.Second, "", false)
			n.loopStuck.Store(false)
			n.expect(t, time.Second, "", false)
		}
	})
}

func TestIndispensableNodeStaysAndRecovers(t *testing.T) {
	inNode(t, func(t *testing.T, n *node) {
		n.indispensable.Store(true)
		n.loopStuck.Store(true)
		n.expect(t, time.Hour, "the loop", false)
		n.loopStuck.Store(false)
		if n.expect(t, 2*time.Second, "", false); n.reports.Load() != 1 {
			t.Errorf("%d reports", n.reports.Load())
		}
	})
}

func TestOverloadSlowsTheCount(t *testing.T) {
	inNode(t, func(t *testing.T, n *node) {
		n.overloaded.Store(true)
		n.oracleStuck.Store(true)
		n.expect(t, time.Hour, "", false)
		n.lock.Lock()
		defer n.lock.Unlock()
		n.expect(t, 25*time.Second, "", false)
		n.expect(t, 30*time.Second, "the lock", true)
	})
}

func TestStuckLeaderHandsOverAndGrowsPatient(t *testing.T) {
	inNode(t, func(t *testing.T, n *node) {
		n.oracleStuck.Store(true)
		n.excused.Store(true)
		n.expect(t, time.Hour, "", false)
		n.excused.Store(false)
		for _, round := range []struct{ limit, pause time.Duration }{
			{4 * time.Second, 10 * time.Second}, {8 * time.Second, time.Hour}, {4 * time.Second, 10 * time.Second},
		} {
			n.follows.Store(false)
			n.expect(t, round.limit-time.Second, "", false)
			n.expect(t, 2*time.Second, "the oracle", false)
			n.expect(t, time.Minute, "the oracle", false)
			n.follows.Store(true)
			if n.expect(t, round.pause, "", false); n.Unfit() != (round.pause < calmAfter) {
				t.Errorf("after %v, Unfit is %v", round.pause, n.Unfit())
			}
		}
	})
}
