package follow

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto"
)

func TestReadIsRepeatedIfARoundOverlapsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv := tenanttest.New()
		r := Reader{kv, tenant.NewFences(func() tenant.SystemKV { return kv })}
		set := func(received, applied proto.Timestamp) {
			value, _ := positions{1: {received: received, applied: applied}}.encode(0)
			if err := kv.Commit(t.Context(), nil, []tenant.Mutation{{Key: positionsKey, Value: value}}); err != nil {
				t.Error(err)
			}
		}
		set(5, 5)
		var calls []time.Duration
		began := time.Now()
		err := r.Between(t.Context(), 1, 5, func(context.Context) error {
			if calls = append(calls, time.Since(began)); len(calls) > 1 {
				return nil
			}
			set(6, 5)
			time.AfterFunc(time.Second, func() { set(6, 6) })
			return errors.New("half of a patch")
		})
		if err != nil || len(calls) != 2 || calls[1] < time.Second {
			t.Errorf("got %v after calls at %v", err, calls)
		}
		err = r.Between(t.Context(), 1, 5, func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a read that waits for a lost primary got %v", err)
		}
	})
}
