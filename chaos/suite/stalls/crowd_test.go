package stalls

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/watchdog"
)

// Virtual time stands still while a goroutine waits for a mutex, so this test uses real time.
func TestCrowdedLockIsNoStall(t *testing.T) {
	t.Parallel()
	var m watchdog.Mutex
	w := watchdog.New(watchdog.Config{Checks: []watchdog.Check{{Name: "the lock", Lock: &m}}, Overloaded: m.Crowded,
		Leads: func() bool { return true }, Dispensable: func() bool { return true },
		Report: func(s *watchdog.Stall) { t.Error(s) }, HandOver: func(context.Context, *watchdog.Stall) {}})
	ctx, cancel := context.WithCancel(t.Context())
	var holders sync.WaitGroup
	for range 80 {
		holders.Go(func() {
			m.Lock()
			defer m.Unlock()
			time.Sleep(100 * time.Millisecond)
		})
	}
	go func() { holders.Wait(); cancel() }()
	if err := w.Run(ctx); err != nil {
		t.Error(err)
	}
	w.Wait()
}

func TestStuckLockIsNotCrowded(t *testing.T) {
	t.Parallel()
	var m watchdog.Mutex
	m.Lock()
	var waiter sync.WaitGroup
	waiter.Go(m.Lock)
	time.Sleep(2 * time.Second)
	if m.Crowded() {
		t.Error("the lock counts as crowded, although it has passed to nobody")
	}
	m.Unlock()
	waiter.Wait()
}
