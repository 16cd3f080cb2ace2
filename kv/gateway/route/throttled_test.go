package route

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// At the deadline, the caller has stopped listening, and must take the outcome of its write for unknown.
func TestThrottledArrivesBeforeTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
		f.Run = func(proto.StoreID, *mvcc.Command) error { return rpcerr.Throttled("busy", 100*time.Millisecond) }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := testRouter(f).Send(ctx, to("k", put()))
		if rpcerr.PauseOf(err) == 0 || ctx.Err() != nil || len(f.Asked) < 5 {
			t.Errorf("%v after %d attempts; the context: %v", err, len(f.Asked), ctx.Err())
		}
	})
}
