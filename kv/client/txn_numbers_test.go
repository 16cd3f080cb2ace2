package client_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// The reads of a transaction, and of the next ones, agree with a map that gets the same changes.
func TestTxnSeesItsOwnNumbers(t *testing.T) {
	cl, ctx := open(t, clienttest.Start(t, 1), client.Options{}), t.Context()
	rapid.Check(t, func(t *rapid.T) {
		model := map[string]int64{}
		step := func(tx *client.Tx, verb string) error {
			k, n := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key"), rapid.Int64Range(-9, 9).Draw(t, "n")
			switch key := []byte(k); verb {
			case "add":
				tx.Add(key, n)
				model[k] += n
			case "max":
				tx.SetMax(key, n)
				model[k] = max(model[k], n)
			case "put":
				tx.Put(key, fmt.Append(nil, n))
				model[k] = n
			case "delete":
				tx.Delete(key)
				delete(model, k)
			case "clear":
				clear(model)
				return tx.DeleteRange(ctx, nil, nil)
			case "get":
				item, err := tx.Get(ctx, key)
				if want, ok := model[k]; ok && string(item.Value) != fmt.Sprint(want) || ok == errors.Is(err, client.ErrNotFound) {
					t.Fatalf("get: %q, %v; want %v", item.Value, err, model)
				}
			case "scan":
				var want []string
				for _, k := range slices.Sorted(maps.Keys(model)) {
					want = append(want, fmt.Sprint(k, "=", model[k]))
				}
				if got, err := list(ctx, tx, "", "", 0); err != nil || got != strings.Join(want, " ") {
					t.Fatalf("scan: %q, %v; want %q", got, err, want)
				}
			}
			return nil
		}
		some := rapid.SliceOfN(rapid.SampledFrom(strings.Fields("add max get scan put delete clear")), 4, 12)
		for _, verbs := range [][]string{{"clear"}, some.Draw(t, "first"), some.Draw(t, "second"), {"scan"}} {
			_, err := cl.Txn(ctx, func(tx *client.Tx) (err error) {
				for _, verb := range verbs {
					err = cmp.Or(err, step(tx, verb))
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Another client changes a number during a transaction. The transaction runs again only if it has seen the number.
func TestTxnAddsWithoutAConflict(t *testing.T) {
	cl, ctx, key := open(t, clienttest.Start(t, 1), client.Options{}), t.Context(), []byte("n")
	for reads, want := range map[bool]int{false: 1, true: 2} {
		runs := 0
		_, err := cl.Txn(ctx, func(tx *client.Tx) (err error) {
			tx.Add(key, 1)
			if tx.Add(key, 2); reads {
				_, err = tx.Get(ctx, key)
			}
			if runs++; runs == 1 && err == nil {
				_, _, err = cl.Add(ctx, key, 10, client.NumberOptions{})
			}
			return err
		})
		if err != nil || runs != want {
			t.Errorf("with a read %v: %d runs, %v", reads, runs, err)
		}
	}
	_, err := cl.Txn(ctx, func(tx *client.Tx) error {
		tx.Add(key, math.MaxInt64)
		tx.Add(key, math.MaxInt64)
		return nil
	})
	if item, _ := cl.Get(ctx, key); !errors.As(err, new(*rpcerr.NotNumberError)) || string(item.Value) != "26" {
		t.Errorf("%q after an overflow: %v", item.Value, err)
	}
}
