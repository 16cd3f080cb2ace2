package client

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Calls that the cluster cannot answer wait in the client. Each sign of overload lowers the number of attempts in
// progress, and answers raise it again.
func TestOverloadedClusterGetsFewerAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(nil)
		ctx, giveUp := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		var running atomic.Int32
		for range 3 * gateStart {
			calls.Go(func() {
				if g.Acquire(ctx, gateKey{}) == nil {
					running.Add(1)
				}
			})
		}
		leave := func(overloaded bool) {
			running.Add(-1)
			g.leave(overloaded, time.Now())
		}
		check := func(when string, want int32) {
			t.Helper()
			if synctest.Wait(); running.Load() != want {
				t.Fatalf("%s: %d attempts are in progress, want %d", when, running.Load(), want)
			}
		}
		check("at first", gateStart)
		for range gateStart/2 + 1 { // signs within gateCooldown count once
			leave(true)
		}
		check("after an overload", gateStart/2)
		for range 1000 + 1 { // a change of the limit shows at the next leave
			leave(false)
		}
		check("after 1,000 answers", gateStart/2+100)
		giveUp()
		synctest.Wait()
		limit := g.limit
		if leave(false); g.limit != limit {
			t.Fatal("calls that were given up still wait")
		}
		for running.Load() > 0 {
			leave(false)
		}
		if err := g.Acquire(t.Context(), gateKey{}); err != nil {
			t.Fatal(err)
		}
		calls.Wait()
	})
}
