package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The first commits lose. Each run scans for the first key, and reads a key that depends on the run.
func TestTurnFollowsTheReads(t *testing.T) {
	for _, c := range []struct {
		reads   string
		refusal error
		want    string
	}{
		{"xx", nil, ""},
		{"xxx", nil, `take x "a\x00", owned, release x "a\x00", `},
		{"xxyyy", nil, `take x "a\x00", owned, renew y "m", owned, release x "a\x00", release y "m", take y "m", owned, release y "m", `},
		{"xxx", rpcerr.Invalid("key", "is empty"), `take x "a\x00", release x "a\x00", `}, // an older node
	} {
		cluster := clienttest.Start(t, 1)
		cl, ctx := open(t, cluster, client.Options{}), t.Context()
		putEach(t, cl, "abxy")
		lose := first("Commit", int32(len(c.reads)-1), answer(&rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{}}))
		calls := make(chan string, 20)
		cluster.Before(func(ctx context.Context, call clienttest.Call) error {
			switch r := call.Request.(type) {
			case *vipkvpb.LockRequest:
				verb := map[[2]bool]string{{}: "take", {true}: "renew", {false, true}: "release"}[[2]bool{r.Renew, r.Release}]
				calls <- fmt.Sprintf("%s %s %q, ", verb, r.Turn.Reads[0], r.Turn.Scans[0].End)
				return c.refusal
			case *vipkvpb.CommitRequest:
				if r.TurnOwner != nil {
					calls <- "owned, "
				}
			}
			return lose(ctx, call)
		})
		runs, got := 0, ""
		_, err := cl.Txn(ctx, func(tx *client.Tx) error {
			_, err := tx.Get(ctx, []byte{c.reads[runs]})
			for _, scanErr := range tx.ScanWith(ctx, client.TxScanOptions{End: []byte("m"), Limit: 1}) {
				err = errors.Join(err, scanErr)
			}
			runs++
			tx.Put([]byte("a"), nil)
			return err
		})
		for len(calls) > 0 {
			got += <-calls
		}
		if err != nil || got != c.want {
			t.Errorf("%s: %s%v", c.reads, got, err)
		}
	}
}
