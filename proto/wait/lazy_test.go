package wait_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

func TestLazyEndsLikeAnyContext(t *testing.T) {
	for name, want := range map[string]error{
		"deadline": context.DeadlineExceeded, "parent's deadline": context.DeadlineExceeded,
		"cancelled": context.Canceled, "parent cancelled": context.Canceled,
	} {
		for _, started := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				parent, cancelParent := context.WithTimeout(t.Context(), time.Minute)
				defer cancelParent()
				timeout := time.Second
				if name == "parent's deadline" {
					timeout = time.Hour
				}
				ctx, cancel := wait.WithLazyTimeout(parent, wait.Real{}, timeout)
				defer cancel()
				if left, _ := wait.Left(ctx, wait.Real{}); left != min(timeout, time.Minute) || ctx.Err() != nil {
					t.Errorf("%s: %v are left, and the error is %v", name, left, ctx.Err())
				}
				if started {
					child, cancelChild := context.WithCancel(ctx)
					defer cancelChild()
					ctx = child
				}
				switch name {
				case "cancelled":
					cancel()
				case "parent cancelled":
					cancelParent()
				default:
					time.Sleep(min(timeout, time.Minute))
				}
				synctest.Wait()
				if err := ctx.Err(); !errors.Is(err, want) {
					t.Errorf("%s, started %v: %v", name, started, err)
				}
				<-ctx.Done()
			})
		}
	}
}

type blocks int

func (b *blocks) Blocks() { *b++ }

func TestBlockerHearsOfWaitsBelowIt(t *testing.T) {
	for name, block := range map[string]func(context.Context){
		"WillBlock": wait.WillBlock, "Done": func(ctx context.Context) { _ = ctx.Done() },
	} {
		var heard blocks
		var outer wait.Lazy
		outer.Init(t.Context(), time.Now().Add(time.Hour), &heard)
		inner, cancel := wait.EnsureTimeout(&outer, wait.Real{}, time.Minute)
		if inner.Err() != nil || heard != 0 {
			t.Errorf("%s: heard of %d waits before the first, with the error %v", name, heard, inner.Err())
		}
		if block(inner); heard == 0 {
			t.Errorf("%s: heard of no wait", name)
		}
		cancel()
		outer.Cancel()
	}
}
