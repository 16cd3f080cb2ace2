package main

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"
)

// store is a client of one of the systems. Its reads are linearizable and its writes are durable on a quorum.
// All methods may be called concurrently.
type store interface {
	Put(ctx context.Context, key string, value []byte) error
	// Get returns nil if the key does not exist.
	Get(ctx context.Context, key string) ([]byte, error)
	// Scan returns the values of the keys from start to end, without end.
	Scan(ctx context.Context, start, end string) ([][]byte, error)
	// Transfer subtracts 1 from one decimal number and adds it to another, atomically.
	Transfer(ctx context.Context, from, to string) error
	// Append adds a record to the end of a stream. Records have numbers without gaps.
	Append(ctx context.Context, stream string, body []byte) error
	// Latest returns the newest n records of a stream, the newest first.
	Latest(ctx context.Context, stream string, n int) ([][]byte, error)
	Close() error
}

// cluster is a running system of three nodes on loopback.
type cluster struct {
	name    string
	clients []string // addresses for clients
	peers   []string // addresses for the other nodes
	metrics []string // URLs
	syncs   string   // the metric that counts the syncs of a node's log
	data    []string // directories
	pids    []int
	open    func(context.Context) (store, error)
	// anonymous returns a client without credentials. Its calls must fail with an error that contains the string in the
	// field refusal.
	anonymous func(context.Context) (store, error)
	refusal   string
	close     func() error
	stores    []store // opened by connect
	callers   int     // counts the calls of newCaller
}

// connect opens the clients that the callers of a workload share.
func (c *cluster) connect(ctx context.Context) error {
	for range connections {
		s, err := c.open(ctx)
		if err != nil {
			return fmt.Errorf("open a client of %s: %w", c.name, err)
		}
		c.stores = append(c.stores, s)
	}
	return nil
}

// The data that fill writes.
const (
	keys       = 100_000
	accounts   = 10_000
	balance    = 1000
	streams    = 200 // the streams that the workload "latest" reads
	valueBytes = 256
	prefix     = "bench/" // of all keys and streams
	fillers    = 256
)

func keyName(i int) string     { return fmt.Sprintf(prefix+"key/%08d", i) }
func accountName(i int) string { return fmt.Sprintf(prefix+"account/%08d", i) }
func streamName(i int) string  { return fmt.Sprintf(prefix+"stream/%08d", i) }

// fill writes the data that the workloads need.
func (c *cluster) fill(ctx context.Context) error {
	callers := make(chan *caller, fillers)
	for range fillers {
		callers <- c.newCaller()
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fillers)
	each := func(n int, write func(w *caller, i int) error) {
		for i := 0; i < n && ctx.Err() == nil; i++ {
			g.Go(func() error {
				w := <-callers
				defer func() { callers <- w }()
				return write(w, i)
			})
		}
	}
	each(keys, func(w *caller, i int) error { return w.Put(ctx, keyName(i), w.value()) })
	each(accounts, func(w *caller, i int) error {
		return w.Put(ctx, accountName(i), fmt.Append(nil, balance))
	})
	each(streams*pageRecords, func(w *caller, i int) error {
		return w.Append(ctx, streamName(i%streams), w.value())
	})
	if err := g.Wait(); err != nil {
		return fmt.Errorf("fill %s: %w", c.name, err)
	}
	return nil
}
