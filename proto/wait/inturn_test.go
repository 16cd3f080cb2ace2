package wait_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// goCounter counts the goroutines that it starts.
type goCounter struct {
	wait.Real
	mu      sync.Mutex
	started int
}

func (s *goCounter) Go(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.started++
	s.Real.Go(f)
}

func TestCallsThatDoNotBlockNeedNoGoroutine(t *testing.T) {
	s, sum := &goCounter{}, 0
	wait.AllInTurn(t.Context(), s, 5, func(_ context.Context, i int) { sum += 1 << i })
	if sum != 31 || s.started != 0 {
		t.Errorf("the calls %05b ran, with %d goroutines", sum, s.started)
	}
}

// Each call but the first waits for the next one, which works only if they overlap.
func TestBlockedCallHoldsUpNoOther(t *testing.T) {
	const n = 5
	var returned [n + 1]chan struct{}
	for i := range returned {
		returned[i] = make(chan struct{})
	}
	close(returned[n])
	wait.AllInTurn(t.Context(), wait.Real{}, n, func(ctx context.Context, i int) {
		if i > 0 {
			_ = wait.Real{}.Await(ctx, returned[i+1])
		}
		close(returned[i])
	})
}

func TestPanicOfALaterCallReachesTheCaller(t *testing.T) {
	defer func() {
		if p := recover(); p != "last" {
			t.Errorf("recovered %v", p)
		}
	}()
	wait.AllInTurn(t.Context(), wait.Real{}, 3, func(ctx context.Context, i int) {
		if _ = ctx.Done(); i == 2 {
			panic("last")
		}
	})
}

func TestWillBlockStartsTheRemainingCalls(t *testing.T) {
	second := make(chan struct{})
	wait.AllInTurn(t.Context(), wait.Real{}, 2, func(ctx context.Context, i int) {
		if i == 1 {
			close(second)
			return
		}
		ctx, cancel := wait.WithLazyTimeout(ctx, wait.Real{}, time.Minute)
		defer cancel()
		wait.WillBlock(ctx)
		select {
		case <-second:
		case <-time.After(10 * time.Second):
			t.Error("the second call waits for the first one's disk")
		}
	})
}
