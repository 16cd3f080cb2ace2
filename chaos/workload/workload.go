package workload

import (
	"context"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/kv/client"
)

// Workload defines the operations of the clients in a run. It knows neither time nor transport, so the simulator and
// real clients use the same workloads. It is not safe for concurrent use.
type Workload interface {
	Name() string
	// Clients returns the number of concurrent clients. Each does one operation at a time.
	Clients() int
	// Setup returns the operations that must succeed, in order, before the clients start.
	Setup() []history.Op
	// Draw returns the next operation of a client. place is the client's index, from 0 to Clients()-1. The caller fills
	// in the operation's Client, times and outcome.
	Draw(r *rand.Rand, place int) history.Op
	// Ended reports the result of an operation from Draw or Setup.
	Ended(op *history.Op)
	// Final returns the reads that check the final state. They are retried until they succeed, after all clients have
	// stopped and all faults are over.
	Final() []history.Op
}

// Store has the calls that operations consist of, within one tenant. client.Client implements it. Errors are those of
// package client.
type Store interface {
	Get(ctx context.Context, key []byte) (client.Item, error)
	BatchGet(ctx context.Context, keys [][]byte, at uint64) ([]client.Item, uint64, error)
	ScanPage(ctx context.Context, o client.ScanOptions) (client.ScanPage, error)
	Put(ctx context.Context, key, value []byte, o client.PutOptions) (client.Written, error)
	Commit(ctx context.Context, t client.Transaction) (client.Written, error)
	Append(ctx context.Context, stream string, r []client.Record, o client.AppendOptions) (
		client.Appended, error)
	Read(ctx context.Context, stream string, o client.ReadOptions) (client.ReadPage, error)
}
