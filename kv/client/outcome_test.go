package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A retry may get NotFound because the first attempt has removed the object, and Unimplemented because it reaches an
// older node. Neither proves that the first attempt had no effect.
func TestExecutedWriteIsNotReportedAsFailed(t *testing.T) {
	for _, code := range []codes.Code{codes.NotFound, codes.Unimplemented} {
		cluster := clienttest.Start(t, 1)
		cl := open(t, cluster, client.Options{})
		cluster.After(func(_ context.Context, c clienttest.Call) error {
			switch {
			case c.Method != "Put":
				return nil
			case len(cluster.Calls("Put")) == 1:
				return status.Error(codes.Unavailable, "lost")
			}
			return status.Error(code, "refused")
		})
		_, err := cl.Put(t.Context(), []byte("k"), []byte("v"), client.PutOptions{})
		if _, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err); !ambiguous {
			t.Errorf("%v after a lost answer: %v", code, err)
		}
	}
}

// A node asks its key service in each attempt, so the call's deadline often falls into an attempt.
func TestDeadlineDoesNotHideAnUnavailableKey(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl := open(t, cluster, client.Options{Timeout: time.Second})
	cluster.After(func(ctx context.Context, c clienttest.Call) error {
		switch {
		case c.Method != "Put":
			return nil
		case len(cluster.Calls("Put")) == 1:
			return &rpcerr.KeyUnavailableError{KeyUnavailable: &vipkvpb.KeyUnavailable{Reason: "sealed"}}
		}
		<-ctx.Done()
		return status.FromContextError(ctx.Err()).Err()
	})
	_, err := cl.Put(t.Context(), []byte("k"), []byte("v"), client.PutOptions{})
	_, noKey := errors.AsType[*rpcerr.KeyUnavailableError](err)
	if _, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err); !noKey || !ambiguous {
		t.Errorf("want the key's error, and an unknown outcome: %v", err)
	}
}
