//go:build !race

package bubble_test

import (
	"errors"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A job over two ranges is too slow for its turns. It is listed while it blocks a writer, and then fails.
func TestSlowTransactionFailsAndWritersGoOn(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := sure(bubble.New(ctx, 3, options(t)))(t)
		defer func() { must(t, c.Close()) }()
		acme := sure(c.Tenant(ctx, "acme"))(t)
		sure(c.Split(ctx, "acme", []byte("m")))(t)
		time.Sleep(20 * time.Second) // lets the leaders settle
		accounts := [][]byte{[]byte("a"), []byte("z")}
		write := func() error {
			_, err := acme.Put(ctx, accounts[0], nil, client.PutOptions{})
			return err
		}
		for _, job := range []struct{ readSeconds, wantRuns int }{{0, 5}, {65, 3}} {
			runs := 0
			_, err := acme.Txn(ctx, func(tx *client.Tx) error {
				sure(tx.BatchGet(ctx, accounts))(t)
				tx.Put([]byte("sum"), nil)
				if runs++; runs == 3 {
					go func() { _ = write() }() // may time out
					time.Sleep(2 * time.Second)
					turns := sure(acme.Turns(ctx))(t)
					if len(turns) != 1 || string(turns[0].FirstKey) != "a" || turns[0].HeldMs < 2000 || turns[0].BlockedWrites == 0 || turns[0].Client == "" {
						t.Errorf("the turns are %v", turns)
					}
				}
				for i := 0; runs > 2 && i < job.readSeconds; i++ {
					time.Sleep(time.Second)
					sure(tx.BatchGet(ctx, accounts))(t)
				}
				return write()
			})
			if !rpcerr.IsTurnsExhausted(err) || !errors.As(err, new(*rpcerr.ConditionFailedError)) || runs != job.wantRuns {
				t.Errorf("%+v: after %d runs: %v", job, runs, err)
			}
			began := time.Now()
			must(t, write())
			if turns := sure(acme.Turns(ctx))(t); len(turns) > 0 || time.Since(began) > time.Second {
				t.Errorf("%+v: a later write took %v, and the turns are %v", job, time.Since(began), turns)
			}
		}
	})
}
