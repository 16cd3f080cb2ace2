package coordinator_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// lateAnswer loses the answer to the first command, and sends it again five seconds later.
type lateAnswer struct {
	*world
	sent atomic.Bool
}

func (l *lateAnswer) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	resp, err := l.world.Send(ctx, cmd)
	if !l.sent.Swap(true) {
		time.Sleep(5 * time.Second)
		resp, err = l.world.Send(ctx, cmd)
	}
	return resp, err
}

// A coordinator waited too long for an answer, so that others committed its transaction. It reported that nothing was
// written, because the mark of the transaction tells no outcome after all its intents are gone.
func TestCommitByOthersIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		cfg := coordinator.DefaultConfig()
		cfg.Ranges, cfg.Oracle, cfg.BackoffMin = &lateAnswer{world: w}, &w.clock, time.Hour // no second attempt
		c := coordinator.New(cfg)
		time.AfterFunc(4*time.Second, func() { w.readAll() })
		resp, err := c.Commit(t.Context(), tenant, write(1, "abc", "1"))
		if got := w.readAll(); got != "111" || err != nil {
			t.Errorf("%v, %v, but the keys have %q", resp, err, got)
		}
		c.Drain()
		w.checkClean()
	})
}

// The answer to the commit of the primary key is lost. The coordinator tries to abort, and learns that the transaction
// is committed. It left the other intents, so their readers waited for the transaction's time limit.
func TestLostCommitAnswerLeavesNoIntents(t *testing.T) {
	for name, timeout := range map[string]time.Duration{"caller waits": time.Minute, "caller is gone": time.Second / 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				d := &deaf{world: w, after: time.Second}
				d.left.Store(5) // three prewrites, the check, the commit
				c := w.coordinator(d)
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				_, err := c.Commit(ctx, tenant, checked(write(1, "abc", "1"), "d", 0))
				c.Drain()
				if w.checkClean(); t.Failed() {
					return // a read would wait forever, because checkClean has stopped recovery
				}
				if got := w.readAll(); got != "111" || (err == nil) != (ctx.Err() == nil) {
					t.Errorf("%v, and the keys have %q", err, got)
				}
			})
		})
	}
}
