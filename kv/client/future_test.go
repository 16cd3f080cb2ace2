package client_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A write with a timestamp in the future was reported as refused, although a delayed attempt could still take effect.
func TestFutureTimestampCountsAsPermanentRefusal(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl := open(t, cluster, client.Options{})
	var attempts atomic.Int32
	cluster.Before(func(_ context.Context, c clienttest.Call) error {
		if c.Method != "DeleteRange" && c.Method != "SetBarrier" {
			return nil
		}
		if attempts.Add(1)%2 == 1 {
			return status.Error(codes.Unavailable, "cut")
		}
		return rpcerr.Invalid("at", "lies in the future")
	})
	_, err := cl.DeleteRange(t.Context(), []byte("a"), nil, client.DeleteRangeOptions{At: 1 << 62})
	for _, err := range []error{err, cl.SetBarrier(t.Context(), "owner", 1<<62, time.Minute)} {
		if _, unknown := errors.AsType[*rpcerr.AmbiguousError](err); !unknown {
			t.Errorf("the outcome counts as known: %v", err)
		}
	}
}
