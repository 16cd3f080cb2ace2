package client_test

import (
	"context"
	"errors"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// The caller gives up while its transaction is in flight. Resolve makes the transaction take effect exactly once, or
// proves that it never will. A refusal that proves nothing leaves the outcome unknown.
func TestUnknownOutcomeIsResolvedLater(t *testing.T) {
	for name, want := range map[string]string{"answer lost": "1", "request lost": "1", "overtaken": ""} {
		cluster := clienttest.Start(t, 1)
		cl, ctx := open(t, cluster, client.Options{}), t.Context()
		putEach(t, cl, "r")
		impatient, cancel := context.WithCancel(ctx)
		inject := cluster.Before
		if name == "answer lost" {
			inject = cluster.After
		}
		inject(first("Commit", 1, func(context.Context, clienttest.Call) error {
			cancel()
			return rpcerr.Ambiguous("lost")
		}))
		_, err := cl.Txn(impatient, func(tx *client.Tx) error {
			tx.Add([]byte("n"), 1)
			_, err := tx.Get(ctx, []byte("r"))
			return err
		})
		unresolved, ok := errors.AsType[*client.UnresolvedError](err)
		if !ok {
			t.Fatalf("%s: %v", name, err)
		}
		cluster.Before(first("Commit", 1, answer(rpcerr.DiskFull(nil))))
		if _, err := unresolved.Resolve(ctx); !errors.As(err, &unresolved) {
			t.Errorf("%s, then a full disk: %v", name, err)
		}
		if name != "request lost" {
			putEach(t, cl, "r")
		}
		w, err := unresolved.Resolve(ctx)
		item, _ := cl.Get(ctx, []byte("n"))
		if string(item.Value) != want || (err == nil) != (want == "1") || errors.As(err, &unresolved) ||
			w.Duplicate != (name == "answer lost") {
			t.Errorf("%s: %q after %+v, %v", name, item.Value, w, err)
		}
	}
}
