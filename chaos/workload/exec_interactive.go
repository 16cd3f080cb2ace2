package workload

import (
	"context"
	"errors"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/kv/client"
)

// txnAttempts is the maximum number of attempts of an interactive transaction.
const txnAttempts = 3

func limitAttempts(attempt int) error {
	if attempt > txnAttempts {
		return errors.New("other clients changed the keys during each attempt")
	}
	return nil
}

// ExecInteractive executes the reads and appends of op one by one, in an interactive transaction. A step sees the
// earlier writes of its transaction only through the client library, which is thus tested too. op gets the results of
// the last attempt. An error of beforeStep ends the transaction.
func ExecInteractive(ctx context.Context, c *client.Client, op *history.Op, beforeStep func(attempt int) error) error {
	attempts, o := 0, client.TxnOptions{Snapshot: op.Way == history.Snapshot}
	done, err := c.TxnWith(ctx, o, func(tx *client.Tx) error {
		attempts++
		versions := map[string]uint64{}
		for i := range op.Txn {
			if err := beforeStep(attempts); err != nil {
				return err
			}
			m := &op.Txn[i]
			item, err := readKey(ctx, tx, op.Way, m.Key)
			if err != nil && !errors.Is(err, client.ErrNotFound) {
				return err
			}
			versions[m.Key] = max(versions[m.Key], item.Version) // uncommitted writes have no version
			m.Version = versions[m.Key]
			if value := stripCanary(op, item.Value); m.Part == history.PartRead {
				m.Result, m.List = value, strings.Fields(value)
			} else {
				value = strings.TrimPrefix(value+listSeparator+m.Value, listSeparator)
				tx.Put([]byte(m.Key), addCanary(op, value))
			}
		}
		return nil
	})
	if op.Writes() {
		op.Version = done.Version
	} else {
		op.At = done.Version
	}
	return err
}

// readKey reads a key in tx, with a Get or a scan, as way selects.
func readKey(ctx context.Context, tx *client.Tx, way history.Way, key string) (client.Item, error) {
	if way != history.ByScans {
		return tx.Get(ctx, []byte(key))
	}
	for item, err := range tx.Scan(ctx, []byte(key), []byte(key+"\x00")) {
		return item, err
	}
	return client.Item{}, client.ErrNotFound
}
