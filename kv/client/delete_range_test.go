package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

func putEach(t *testing.T, cl *client.Client, letters string) {
	t.Helper()
	for _, key := range []byte(letters) {
		if _, err := cl.Put(t.Context(), []byte{key}, nil, client.PutOptions{}); err != nil {
			t.Error(err)
		}
	}
}

func allKeys(t *testing.T, cl *client.Client) (all string) {
	t.Helper()
	for item, err := range cl.Scan(t.Context(), client.ScanOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		all += string(item.Key)
	}
	return all
}

// A retry, and a call that continues after an error, leave the keys that were written since the first attempt.
func TestDeleteRangeKeepsItsTimestamp(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl := open(t, cluster, client.Options{AttemptTimeout: time.Minute})
	putEach(t, cl, "abcdefg")
	const fillers = 10_000 - len("abc") // so that the first step ends before d
	if _, err := cl.Txn(t.Context(), func(tx *client.Tx) error {
		for i := range fillers {
			tx.Put(fmt.Append(nil, "c", i), nil)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	cluster.Before(func(_ context.Context, c clienttest.Call) error {
		switch n := len(cluster.Calls("DeleteRange")); {
		case c.Method != "DeleteRange":
		case n == 1:
			putEach(t, cl, "ae")
			return rpcerr.Ambiguous("lost")
		case n == 3:
			return rpcerr.Integrity("damaged")
		}
		return nil
	})
	d, err := cl.DeleteRange(t.Context(), nil, []byte("g"), client.DeleteRangeOptions{})
	if err == nil || int(d.Keys) != 2+fillers || string(d.Next) != "c9996\x00" {
		t.Fatalf("%+v, %v", d, err)
	}
	_, err = cl.DeleteRange(t.Context(), d.Next, []byte("g"), client.DeleteRangeOptions{At: d.At})
	if got := allKeys(t, cl); got != "aeg" || err != nil {
		t.Errorf("%s, %v", got, err)
	}
}

func TestTxnDeletesKeysThatAppearBeforeItsCommit(t *testing.T) {
	cl, runs := open(t, clienttest.Start(t, 1), client.Options{}), 0
	putEach(t, cl, "abd")
	_, err := cl.Txn(t.Context(), func(tx *client.Tx) error {
		if runs++; runs == 1 {
			defer putEach(t, cl, "c")
		}
		return tx.DeleteRange(t.Context(), []byte("b"), []byte("d"))
	})
	if got := allKeys(t, cl); got != "ad" || runs != 2 || err != nil {
		t.Errorf("%s after %d runs, %v", got, runs, err)
	}
}
