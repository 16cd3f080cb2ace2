package wait_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

func TestReal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := wait.OrReal(nil)
		begin := time.Now()
		if err := s.Sleep(t.Context(), time.Minute); err != nil || time.Since(begin) != time.Minute {
			t.Fatalf("slept %v: %v", time.Since(begin), err)
		}
		ctx, cancel := s.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.Sleep(ctx, time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("sleep under a deadline: %v", err)
		}
		if err := s.Await(ctx, make(chan struct{})); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("await under a deadline: %v", err)
		}
		ready := make(chan struct{})
		s.Go(func() { close(ready) })
		if err := s.Await(t.Context(), ready); err != nil {
			t.Errorf("await: %v", err)
		}
	})
}

// A select chooses at random among channels that are ready. Callers saw now one result, now the other.
func TestEndedContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	done := make(chan struct{})
	close(done)
	s := wait.Real{}
	for range 100 {
		if err := s.Sleep(ctx, 0); !errors.Is(err, context.Canceled) {
			t.Fatalf("sleep: %v", err)
		}
		if err := s.Await(ctx, done); err != nil {
			t.Fatalf("await what has happened: %v", err)
		}
	}
}

func TestAllReturnsAfterAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Int32
		end := func(d time.Duration) func() {
			return func() {
				if err := (wait.Real{}).Sleep(t.Context(), d); err == nil {
					ended.Add(1)
				}
			}
		}
		wait.All(wait.Real{}, end(time.Second), end(time.Hour), end(0))
		if n := ended.Load(); n != 3 {
			t.Errorf("returned after %d of 3", n)
		}
	})
}

// A panic in a part of a transaction ended the process, because the server that recovers it has called All.
func TestAllPanicsInItsCaller(t *testing.T) {
	var others atomic.Int32
	defer func() {
		if p := recover(); p != "bug" || others.Load() != 2 {
			t.Errorf("recovered %v after %d other functions", p, others.Load())
		}
	}()
	other := func() { others.Add(1) }
	wait.All(wait.Real{}, other, func() { panic("bug") }, other)
}

// All values of an empty type may have the same address, so the address of a destination cannot identify a call.
func TestAttemptsWithEmptyDestinationAreAllCancelled(t *testing.T) {
	var a wait.Attempts[struct{}]
	cancelled := 0
	cancel := func() { cancelled++ }
	a.Begin(struct{}{}, cancel)
	a.Begin(struct{}{}, cancel)
	done := a.Begin(struct{}{}, cancel)
	done()
	a.CancelIf(func(struct{}) bool { return true })
	if cancelled != 2 {
		t.Errorf("cancelled %d calls, want 2", cancelled)
	}
}
