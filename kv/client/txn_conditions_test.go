package client_test

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// falseConditions writes a key, and returns functions that each add a false condition on that key to a transaction.
func falseConditions(t *testing.T, cl *client.Client) map[string]func(*client.Tx) {
	t.Helper()
	key := []byte("guard")
	w, err := cl.Put(t.Context(), key, nil, client.PutOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return map[string]func(*client.Tx){
		"Conditions": func(tx *client.Tx) { tx.Conditions = []client.Condition{{Key: key}} },
		"Unchanged":  func(tx *client.Tx) { tx.Unchanged = []client.Unchanged{{Start: key, Since: w.Version - 1}} },
	}
}

func TestTxnWithoutWritesChecksAddedConditions(t *testing.T) {
	cl := open(t, clienttest.Start(t, 1), client.Options{})
	for name, add := range falseConditions(t, cl) {
		_, err := cl.Txn(t.Context(), func(tx *client.Tx) error { add(tx); return nil })
		if _, failed := errors.AsType[*rpcerr.ConditionFailedError](err); !failed {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestTxnDoesNotKeepRetryingAFalseCondition(t *testing.T) {
	cl := open(t, clienttest.Start(t, 1), client.Options{})
	for name, add := range falseConditions(t, cl) {
		for _, persists := range []bool{true, false} {
			runs := 0
			_, err := cl.Txn(t.Context(), func(tx *client.Tx) error {
				if runs++; persists || runs == 1 {
					add(tx)
				}
				_, _ = tx.Get(t.Context(), []byte("absent")) // adds a condition that holds
				tx.Put([]byte("a"), nil)
				return nil
			})
			if _, failed := errors.AsType[*rpcerr.ConditionFailedError](err); failed != persists || runs != 2 {
				t.Errorf("%s, persists %v: %d runs, %v", name, persists, runs, err)
			}
		}
	}
}
