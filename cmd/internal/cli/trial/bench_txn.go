package trial

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/vipkv/vipkv/cmd/internal/cli/data"
	"github.com/vipkv/vipkv/kv/client"
)

func benchAccount(i int) []byte { return fmt.Appendf(nil, "bench/account/%05d", i) }

func benchIncrement(_ context.Context, cl *client.Client, o benchOptions) (benchOp, error) {
	counter := client.NumberChange{Key: []byte("bench/counter"), N: 1}
	return func(ctx context.Context) error {
		if o.method != "add" {
			return benchChange(ctx, cl, o, counter)
		}
		_, _, err := cl.Add(ctx, counter.Key, counter.N, client.NumberOptions{})
		return err
	}, nil
}

func benchTransfer(_ context.Context, cl *client.Client, o benchOptions) (benchOp, error) {
	return func(ctx context.Context) error {
		from := rand.IntN(o.accounts)
		to := (from + 1 + rand.IntN(o.accounts-1)) % o.accounts
		return benchChange(ctx, cl, o, client.NumberChange{Key: benchAccount(from), N: -1},
			client.NumberChange{Key: benchAccount(to), N: 1})
	}, nil
}

// benchChange changes numbers in one transaction, with the method that the flag --by selects.
func benchChange(
	ctx context.Context, cl *client.Client, o benchOptions, changes ...client.NumberChange,
) error {
	if o.method == "add" {
		_, err := cl.Commit(ctx, client.Transaction{Numbers: changes})
		return err
	}
	var options client.TxnOptions
	var steps []data.TxnStep
	for _, c := range changes {
		steps = append(steps, data.TxnStep{Verb: "add", Key: c.Key, Delta: c.N})
		if o.method == "lock" {
			options.Lock = append(options.Lock, c.Key)
		}
	}
	_, err := cl.TxnWith(ctx, options, func(tx *client.Tx) error {
		_, err := data.RunSteps(ctx, tx, steps)
		return err
	})
	return err
}
