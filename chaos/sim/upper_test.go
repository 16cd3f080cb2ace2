package sim

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// testProcess returns a process in a kernel of its own.
func testProcess() (*kernel, *process) {
	k := &kernel{seed: 1}
	after := func(d int64, kind string, run func()) { k.after(d, 1, kind, run) }
	return k, &process{k: k, r: k.rng("test", 0), after: after}
}

func TestFibersWaitInVirtualTime(t *testing.T) {
	k, p := testProcess()
	var said []string
	ready, never := make(chan struct{}), make(chan struct{})
	p.Go(func() {
		ctx, cancel := p.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if err := p.Await(ctx, never); !errors.Is(err, context.DeadlineExceeded) || k.now < sec {
			t.Errorf("at %d: %v", k.now, err)
		}
		said = append(said, "too late")
		close(ready)
	})
	p.Go(func() {
		if err := p.Await(context.Background(), ready); err != nil {
			t.Error(err)
		}
		said = append(said, "told")
	})
	p.Go(func() {
		wait.All(p, func() { _ = p.Sleep(context.Background(), 2*time.Second) }, func() {})
		said = append(said, "all")
	})
	k.runUntil(10*sec, nil)
	if want := []string{"too late", "told", "all"}; !slices.Equal(said, want) {
		t.Errorf("%v, want %v", said, want)
	}
	if n := len(p.fibers) - len(p.idle); n != 0 {
		t.Errorf("%d fibers are left", n)
	}
}

// TestKilledFibersUnwind: a fiber of a killed process stops where it waits. Its deferred calls run and cannot wait.
func TestKilledFibersUnwind(t *testing.T) {
	k, p := testProcess()
	var said []string
	p.Go(func() {
		defer func() {
			said = append(said, "deferred")
			_ = p.Sleep(context.Background(), time.Hour)
			said = append(said, "slept")
		}()
		_ = p.Await(context.Background(), make(chan struct{}))
		said = append(said, "went on")
	})
	k.runUntil(sec, nil)
	p.kill()
	k.runUntil(10*3600*sec, nil)
	if want := []string{"deferred"}; !slices.Equal(said, want) {
		t.Errorf("%v, want %v", said, want)
	}
}
