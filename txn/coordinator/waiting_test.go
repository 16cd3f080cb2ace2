package coordinator_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// counting counts how often commands start.
type counting struct {
	txn.Engine
	begun atomic.Int64
}

func (c *counting) Begin(ctx context.Context, id proto.RangeID) (txn.LeaderState, error) {
	c.begun.Add(1)
	return c.Engine.Begin(ctx, id)
}

// Each command that waited for a transaction tried again every 50 ms. 500 of them took a sixth of a processor.
func TestCommandsRestWhileTheyWaitForATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		r := &cutOff{world: w}
		r.left.Store(3) // the prewrites
		c := w.coordinator(r)
		if _, err := c.Commit(t.Context(), tenant, write(1, "abc", "1")); err != nil {
			t.Fatal(err)
		}
		const readers = 100
		before, began := w.begun.Load(), time.Now()
		var all sync.WaitGroup
		for range readers {
			all.Go(func() {
				if got := w.read("b"); got != "1" {
					t.Errorf("got %q", got)
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("after the failure of the coordinator, the reads waited for %s", took)
		}
		if n := (w.begun.Load() - before) / readers; n > 40 {
			t.Errorf("each read started %d times", n)
		}
		c.Drain()
	})
}

// Callers with a deadline below 50 ms never ended the transaction of a failed coordinator, so they never got an answer.
func TestImpatientCallersEndAFailedTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		dead := w.coordinator(&dying{world: w, answered: true, left: 3}) // after the prewrites
		_, _ = dead.Commit(t.Context(), tenant, write(1, "abc", "1"))
		dead.Drain()
		time.Sleep(4 * time.Second)
		get, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: &vipkvpb.GetRequest{Key: []byte("b")}})
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			_, err = w.Send(ctx, get)
			cancel()
		}
		if err != nil {
			t.Errorf("the second read: %v", err)
		}
		w.whole.Drain()
	})
}
