package fair

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// calmScheduler returns a scheduler with open stripes. It needs virtual time.
func calmScheduler(t *testing.T, stripes int) *Scheduler {
	began := time.Now().Add(-time.Hour)
	s := New(Config{Clock: func() time.Duration { return time.Since(began) }})
	s.calls.stripes.Init(stripes)
	if err := read(t.Context(), s, func() {}); err != nil {
		t.Fatal(err)
	}
	return s
}

func read(ctx context.Context, s *Scheduler, work func()) error {
	var c Call
	c.Init(Caller{Tenant: 1})
	if err := s.Start(ctx, &c); err != nil {
		return err
	}
	work()
	s.Finish(&c, true)
	return nil
}

func TestReadsOfACalmNodeAreReportedInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, locked := calmScheduler(t, 1), 0
		const perSecond, all = 5000, 100_000
		for range all {
			if err := read(t.Context(), s, func() {
				running, _ := s.calls.node.Calls()
				locked += running
				time.Sleep(time.Second / perSecond)
			}); err != nil {
				t.Fatal(err)
			}
		}
		if served := s.Load().Served; locked > all/50 || math.Abs(served-perSecond) > perSecond/100 {
			t.Errorf("%d of %d reads took the node's mutex, and it counts %.0f a second", locked, all, served)
		}
	})
}

func TestReadsThatBlockInStripesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stripes = 8
		s, release := calmScheduler(t, stripes), make(chan struct{})
		defer time.Sleep(time.Second) // the scheduler's goroutine ends
		limit := s.Load().Limit
		var started atomic.Int64
		var all sync.WaitGroup
		for range 3 * limit {
			all.Go(func() {
				if err := read(t.Context(), s, func() { started.Add(1); <-release }); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if n := int(started.Load()); n < limit || n > limit+stripes {
			t.Errorf("%d reads run, with a limit of %d", n, limit)
		}
		counted := func() int {
			time.Sleep(150 * time.Millisecond) // a tick passes
			synctest.Wait()
			s.lockCalls()
			defer s.calls.mu.Unlock()
			running, _ := s.calls.node.Calls()
			return running
		}
		if n := counted(); n != int(started.Load()) {
			t.Errorf("%d reads run and %d count", started.Load(), n)
		}
		close(release)
		all.Wait()
		if n := counted(); n != 0 {
			t.Errorf("%d reads still count after their end", n)
		}
	})
}
