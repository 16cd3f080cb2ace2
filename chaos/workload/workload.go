package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/wait"
)

// Workload defines the operations of the clients in a run. It uses no clock and no connection, so the simulator and
// real clients use the same workloads. It is not safe for concurrent use.
type Workload interface {
	Name() string
	// Clients returns the number of concurrent clients. Each does one operation at a time.
	Clients() int
	// Setup returns the operations that must succeed, in order, before the clients start.
	Setup() []history.Op
	// Draw returns the next operation of a client. slot is the client's index, from 0 to Clients()-1. The caller fills
	// in the operation's Client, times and outcome.
	Draw(r *rand.Rand, slot int) history.Op
	// Ended gives the workload the result of one of its operations.
	Ended(op *history.Op)
	// Final returns the reads that check the final state. The caller runs them after all clients have stopped and all
	// faults are over, and retries each until it succeeds.
	Final() []history.Op
}

// Store is the part of one tenant's client that Exec needs. client.Client implements it. Other implementations must
// return the same errors.
type Store interface {
	Conversations
	Get(ctx context.Context, key []byte) (client.Item, error)
	BatchGet(ctx context.Context, keys [][]byte, at uint64) ([]client.Item, uint64, error)
	ScanPage(ctx context.Context, o client.ScanOptions) (client.ScanPage, error)
	Put(ctx context.Context, key, value []byte, o client.PutOptions) (client.Written, error)
	Commit(ctx context.Context, t client.Transaction) (client.Written, error)
	Append(ctx context.Context, stream string, r []client.Record, o client.AppendOptions) (
		client.Appended, error)
	Read(ctx context.Context, stream string, o client.ReadOptions) (client.ReadPage, error)
}

// retryPause is the time between two attempts of Complete.
const retryPause = 100 * time.Millisecond

// Complete passes the operations of Setup or Final to exec in order. It retries each until it succeeds or ctx ends.
func Complete(
	ctx context.Context, w wait.Scheduler, ops []history.Op, exec func(*history.Op),
) error {
	for len(ops) > 0 {
		op := ops[0]
		op.Txn = slices.Clone(op.Txn)
		if exec(&op); op.Type == history.OK {
			ops = ops[1:]
		} else if err := w.Sleep(ctx, retryPause); err != nil {
			return fmt.Errorf("%s of %s: %w; the last attempt failed with: %s", op.Kind, op.Key, err, op.Err)
		}
	}
	return nil
}
