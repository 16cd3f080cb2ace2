package client_test

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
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
