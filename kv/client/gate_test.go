package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// gateTest has calls that wait at a gate, and keep their turns until the test ends them.
type gateTest struct {
	*gate
	ctx context.Context

	mu       sync.Mutex
	turns    []turn
	admitted []int // the calls' numbers, in order
	failed   map[int]error
	calls    int
}

func inGateTest(t *testing.T, f func(t *testing.T, g *gateTest)) {
	synctest.Test(t, func(t *testing.T) {
		f(t, &gateTest{gate: newGate(realWorld()), ctx: t.Context(), failed: map[int]error{}})
	})
}

// call starts n calls, one after the other, and returns the number of the last.
func (g *gateTest) call(key partyKey, n int, patience time.Duration) int {
	for range n {
		g.calls++
		number, sendBy := g.calls, time.Now().Add(patience)
		go func() {
			turn, _, err := g.enter(g.ctx, key, func() time.Time { return sendBy })
			g.mu.Lock()
			defer g.mu.Unlock()
			if err != nil {
				g.failed[number] = err
			} else {
				g.turns, g.admitted = append(g.turns, turn), append(g.admitted, number)
			}
		}()
		synctest.Wait()
	}
	return g.calls
}

// end ends the n oldest attempts, one after the other.
func (g *gateTest) end(n, advice int, v verdict) {
	for range n {
		oldest := g.turns[0]
		g.turns = g.turns[1:]
		oldest.leave(advice, v)
		synctest.Wait()
	}
}

func (g *gateTest) last() int { return g.admitted[len(g.admitted)-1] }

func TestWindowFollowsTheNodeOnly(t *testing.T) {
	inGateTest(t, func(t *testing.T, g *gateTest) {
		check := func(when string, want int) {
			t.Helper()
			if len(g.turns) != want {
				t.Fatalf("%s, %d attempts are in flight, want %d", when, len(g.turns), want)
			}
		}
		g.call(newRouteCache(), 4000, time.Hour)
		check("at first", windowFirst)
		g.end(100, 0, classify(rpcerr.Throttled("the tenant's quota", time.Second)))
		g.end(100, 0, verdict{retry: true, maybeDone: true, timeout: true})
		check("after refusals of a quota, and timeouts", windowFirst)
		g.end(windowMax, 0, verdict{})
		check("after many answers", windowMax)
		g.end(windowMax, 40, verdict{})
		check("with an advice", 40)
		g.end(30, 0, classify(rpcerr.Overloaded("overloaded", time.Second)))
		g.end(len(g.turns), 0, verdict{retry: true})
		check("after the node has shed attempts", windowMin)
		g.end(100, 0, verdict{})
		check("after the overload", windowMin+100)
	})
}

func TestStandingQueueServesTheNewestAndShedsTheOldest(t *testing.T) {
	inGateTest(t, func(t *testing.T, g *gateTest) {
		key := newRouteCache()
		g.window, g.attemptTime = 10, 100*time.Millisecond
		g.call(key, 20, time.Second)
		if g.end(1, 10, verdict{retry: true}); g.last() != 11 {
			t.Errorf("a short queue has admitted call %d, and not the oldest", g.last())
		}
		newest := g.call(key, 100, time.Second)
		if g.end(1, 10, verdict{retry: true}); g.last() != newest {
			t.Errorf("a standing queue has admitted call %d, and not the newest", g.last())
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if len(g.failed) != 108 || !rpcerr.IsOverloaded(g.failed[12]) {
			t.Errorf("%d calls have failed, the oldest with %v", len(g.failed), g.failed[12])
		}
		g.end(10, 10, verdict{})
		if g.call(key, 2, time.Second); g.turns[0].backlog.Unsent != 108 || g.turns[1].backlog.Unsent != 0 {
			t.Errorf("the next attempts report %d and %d unsent calls", g.turns[0].backlog.Unsent, g.turns[1].backlog.Unsent)
		}
	})
}

func TestNodeHearsOfALongQueueBeforeCallsAreShed(t *testing.T) {
	for _, row := range []struct {
		waiting  int
		patience time.Duration
		late     bool
	}{{10, time.Second, false}, {15, time.Second, true}, {100, 10 * time.Second, false}} {
		inGateTest(t, func(t *testing.T, g *gateTest) {
			g.window, g.attemptTime = 10, 100*time.Millisecond
			g.call(newRouteCache(), 10+row.waiting, row.patience)
			if g.end(1, 10, verdict{retry: true}); g.last() != 11 || g.turns[9].backlog.Late != row.late {
				t.Errorf("%+v: call %d reports %+v", row, g.last(), g.turns[9].backlog)
			}
		})
	}
}

func TestCredentialsTakeTurnsAndTheQuietGoFirst(t *testing.T) {
	inGateTest(t, func(t *testing.T, g *gateTest) {
		g.window, g.advised = 4, true
		g.call(newRouteCache(), 14, time.Hour)
		g.call(newRouteCache(), 10, time.Hour) // the first gets its guaranteed place
		g.call(newRouteCache(), 10, time.Hour)
		g.admitted = nil
		g.end(7, 4, verdict{retry: true})
		if want := []int{16, 25, 5, 17, 26, 6}; !slices.Equal(g.admitted, want) {
			t.Errorf("admitted %v, want %v", g.admitted, want)
		}
		quiet := g.call(newRouteCache(), 1, time.Hour)
		if g.end(1, 4, verdict{retry: true}); g.last() != quiet {
			t.Errorf("admitted call %d before that of the quiet credential", g.last())
		}
	})
}

func TestQuietCredentialPassesLoudOnesThatHaveOneCallEach(t *testing.T) {
	inGateTest(t, func(t *testing.T, g *gateTest) {
		g.window, g.advised = 4, true
		var loud []partyKey
		for range 20 {
			loud = append(loud, newRouteCache())
		}
		for round := range 6 {
			for _, key := range loud {
				g.call(key, 1, time.Second)
			}
			if round < 5 {
				time.Sleep(1100 * time.Millisecond)
			}
		}
		quiet := g.call(newRouteCache(), 1, time.Second)
		if g.end(1, 4, verdict{retry: true}); g.last() != quiet {
			t.Errorf("call %d went before the quiet one", g.last())
		}
		time.Sleep(time.Second)
	})
}

func TestStandingQueueOfCallsWithTheirOwnTokensServesTheNewest(t *testing.T) {
	inGateTest(t, func(t *testing.T, g *gateTest) {
		g.window, g.advised, g.attemptTime = 4, true, 100*time.Millisecond
		for range 50 {
			g.call(newRouteCache(), 1, time.Second)
		}
		if g.end(1, 4, verdict{retry: true}); g.last() != 50 {
			t.Errorf("call %d was admitted, and not the newest", g.last())
		}
		time.Sleep(time.Second)
	})
}

func TestStalledTenantDoesNotFillTheWindowForOthers(t *testing.T) {
	inGateTest(t, func(t *testing.T, g *gateTest) {
		g.call(newRouteCache(), 2*windowFirst, time.Hour)
		g.turns = nil // they never end
		g.call(newRouteCache(), 500, time.Hour)
		if g.end(500, 0, verdict{}); len(g.failed) > 0 {
			t.Errorf("calls have failed: %v", g.failed)
		}
	})
}

func TestStalledTenantWithManyTokensKeepsNobodyOut(t *testing.T) {
	inGateTest(t, func(t *testing.T, g *gateTest) {
		for range 500 {
			g.call(newRouteCache(), 1, time.Hour)
		}
		if last := g.call(newRouteCache(), 1, time.Hour); g.last() != last {
			t.Errorf("only %d calls were admitted", len(g.admitted))
		}
	})
}

func TestOwedCredentialDoesNotWaitForAStalledOne(t *testing.T) {
	inGateTest(t, func(t *testing.T, g *gateTest) {
		g.window = 140
		g.call(newRouteCache(), 140, time.Hour)
		g.turns, g.window, g.advised = nil, 100, true // they never end
		g.call(newRouteCache(), 10, time.Hour)
		last := g.call(newRouteCache(), 1, time.Hour)
		if g.end(1, 100, verdict{}); g.last() != last {
			t.Errorf("the last call that was admitted is %d, want %d", g.last(), last)
		}
	})
}

func TestCancelledWaitsLeaveNothingBehind(t *testing.T) {
	inGateTest(t, func(t *testing.T, g *gateTest) {
		ctx, cancel := context.WithCancel(g.ctx)
		g.ctx, g.window = ctx, 1
		for range 3 {
			g.call(newRouteCache(), 5, time.Hour)
		}
		cancel()
		synctest.Wait()
		g.end(len(g.turns), 0, verdict{})
		if !errors.Is(g.failed[15], errNotSent) || g.running+g.waiting+len(g.parties)+g.fresh.Len()+g.rota.Len()+len(g.unsent) > 0 {
			t.Errorf("the last call ended with %v; the gate has %d parties", g.failed[15], len(g.parties))
		}
	})
}

func TestRetryBudgetBoundsOnlyRetriesThatAreShedAgain(t *testing.T) {
	var b retryBudget
	now := time.Now()
	taken := func(refunds bool) (n int) {
		for ; n < 1000 && b.take(now); n++ {
			if refunds {
				b.refund()
			}
		}
		return n
	}
	served, shed := taken(true), taken(false)
	now = now.Add(time.Second)
	if later := taken(false); served != 1000 || shed != retryTokensMax || later != retryTokenRate {
		t.Errorf("%d retries that were served, %d that were shed, and %d a second later", served, shed, later)
	}
}
