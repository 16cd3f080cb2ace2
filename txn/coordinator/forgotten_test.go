package coordinator_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A coordinator gets no answer to a command. Meanwhile others finish the transaction, and garbage collection removes
// the mark. The coordinator reported that the request was not executed.
func TestCollectedMarkIsNoAbort(t *testing.T) {
	t.Run("prewrite in one round", func(t *testing.T) {
		collectMarkDuring[*internalpb.PrewriteRequest](t, nil)
	})
	t.Run("commit in two rounds", func(t *testing.T) {
		collectMarkDuring[*internalpb.SettleRequest](t,
			[]*vipkvpb.Unchanged{{Start: []byte("x"), End: []byte("y"), Since: 1}})
	})
}

// collectMarkDuring has the mark of a transaction collected before its first command of type M is sent again.
func collectMarkDuring[M any](t *testing.T, unchanged []*vipkvpb.Unchanged) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.coordinator(&resending[M]{world: w, meanwhile: func() {
			w.readAll()
			time.Sleep(20 * time.Minute)
			id := proto.RangeID(w.engine.RangeOf(keys.Plain(tenant, []byte("a"))).RangeId)
			safe := proto.MakeTimestamp(time.Now().Add(-15*time.Minute).UnixMilli(), 0)
			if _, err := w.exec.Collect(t.Context(), id, mvcc.NewWalk(safe)); err != nil {
				t.Error(err)
			}
		}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		req := write(1, "abc", "1")
		req.Unchanged = unchanged
		_, err := c.Commit(ctx, tenant, req)
		_, unknown := errors.AsType[*rpcerr.AmbiguousError](err)
		if got := w.readAll(); got != "111" || !unknown {
			t.Errorf("%v, and the keys have %q", err, got)
		}
	})
}

// resending loses the answer to the first command of type M, calls meanwhile, and sends the command again.
type resending[M any] struct {
	*world
	meanwhile func()
	sent      atomic.Bool
}

func (c *resending[M]) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	if _, ok := cmd.Message.(M); ok && !c.sent.Swap(true) {
		_, _ = c.world.Send(ctx, cmd)
		time.Sleep(time.Second) // the other prewrites arrive
		c.meanwhile()
	}
	return c.world.Send(ctx, cmd)
}
