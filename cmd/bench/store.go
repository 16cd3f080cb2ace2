package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
)

// store is a client of VIPKV or etcd. Its reads are linearizable, and its writes are durable on a quorum. All methods may be called
// concurrently.
type store interface {
	Put(ctx context.Context, key string, value []byte) error
	// Get returns nil if the key does not exist.
	Get(ctx context.Context, key string) ([]byte, error)
	Close() error
	// PutAll writes at most batchKeys keys in one transaction.
	PutAll(ctx context.Context, keys []string, values [][]byte) error
	// Scan returns the values of the keys in [start, end).
	Scan(ctx context.Context, start, end string) ([][]byte, error)
	// Transfer subtracts 1 from one decimal number and adds it to another, atomically.
	Transfer(ctx context.Context, from, to string) error
	// Append adds a record to the end of a stream. Records have numbers without gaps.
	Append(ctx context.Context, stream string, body []byte) error
	// Latest returns the newest n records of a stream, the newest first.
	Latest(ctx context.Context, stream string, n int) ([][]byte, error)
}

// cluster is a running system on loopback.
type cluster struct {
	name       string
	caveat     string   // how the guarantees are weaker than those of VIPKV; empty if they are not
	clients    []string // addresses for clients
	peers      []string // addresses at which the nodes reach each other; unrelated to the flag -peer
	metrics    []string // addresses of the nodes' metrics
	syncMetric string   // name of the histogram that records the syncs of a node's log
	data       []string // the nodes' data directories
	credential string   // of VIPKV's tenant
	pids       []int
	forks      bool // the nodes do their work in child processes
	keys       int  // the number of keys that fill has written
	// open returns a new client with credentials, if the system uses any.
	open func(context.Context) (store, error)
	// openAt returns a client that sends all calls to the node at addr. Only VIPKV and etcd have it.
	openAt func(ctx context.Context, addr string) (store, error)
	// anonymous returns a client without credentials. Its calls must fail with an error that contains refusalText.
	anonymous   func(context.Context) (store, error)
	refusalText string
	close       func() error // kills the nodes
	stores      []store      // the clients that the callers share; opened by connect
	nextSeed    int          // the seed for the next call of newCaller
}

// startNodes starts a process of binary for each address in c.clients, with its data and its log in dir. args returns
// the arguments of node i. c.close must be called afterwards, even after an error.
func (c *cluster) startNodes(binary, dir string, args func(i int, data string) []string) error {
	var nodes []*proc.Process
	c.close = func() (err error) {
		for _, p := range nodes {
			err = errors.Join(err, p.Kill())
		}
		return err
	}
	for i := range c.clients {
		data := filepath.Join(dir, fmt.Sprintf("node%d", i+1))
		if err := os.Mkdir(data, 0o700); err != nil {
			return err
		}
		p, err := proc.Spec{Binary: binary, Args: args(i, data), Log: data + ".log"}.Start()
		if err != nil {
			return err
		}
		nodes = append(nodes, p)
		c.data, c.pids = append(c.data, data), append(c.pids, p.PID())
	}
	return nil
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
	defaultKeys    = 100_000 // the default of -keys
	accounts       = 10_000  // number of accounts for the workload "transfer"
	initialBalance = 1000    // of each account
	streams        = 200     // number of streams that the workload "latest" reads
	valueBytes     = 256
	keyPrefix      = "bench/" // all keys and streams begin with it
)

// How fill writes the data.
const (
	fillers        = 256             // number of concurrent callers for single operations
	batchFillers   = 16              // number of concurrent callers for batches and large values
	batchKeys      = 125             // keys in a batch; etcd allows 128 operations in a transaction
	fillRetriesFor = 3 * time.Minute // how long a failing operation is retried
)

func keyName(i int) string     { return fmt.Sprintf(keyPrefix+"key/%08d", i) }
func accountName(i int) string { return fmt.Sprintf(keyPrefix+"account/%08d", i) }
func streamName(i int) string  { return fmt.Sprintf(keyPrefix+"stream/%08d", i) }

// fill writes n keys, the accounts and the streams.
func (c *cluster) fill(ctx context.Context, n int) error {
	c.keys = n
	if err := c.writeBatches(ctx, n, keyName, (*caller).value); err != nil {
		return err
	}
	balance := func(*caller) []byte { return fmt.Append(nil, initialBalance) }
	if err := c.writeBatches(ctx, accounts, accountName, balance); err != nil {
		return err
	}
	return c.forEach(ctx, streams*pageRecords, fillers, func(w *caller, i int) error {
		return w.Append(ctx, streamName(i%streams), w.value())
	})
}

// writeBatches writes the keys from key(0) to key(n-1).
func (c *cluster) writeBatches(
	ctx context.Context, n int, key func(int) string, value func(*caller) []byte,
) error {
	return c.forEach(ctx, (n+batchKeys-1)/batchKeys, batchFillers, func(w *caller, batch int) error {
		var names []string
		var values [][]byte
		for i := batch * batchKeys; i < min(n, (batch+1)*batchKeys); i++ {
			names, values = append(names, key(i)), append(values, value(w))
		}
		return w.PutAll(ctx, names, values)
	})
}

// forEach calls op for 0 to n-1, from the given number of concurrent callers. A call that fails is reported and
// retried, so that one timeout does not abort a long fill.
func (c *cluster) forEach(
	ctx context.Context, n, callers int, op func(w *caller, i int) error,
) error {
	var next atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for range callers {
		w := c.newCaller()
		g.Go(func() (err error) {
			for i := int(next.Add(1)); i <= n && err == nil; i = int(next.Add(1)) {
				err = observe.WaitFor(ctx, fillRetriesFor, "fill "+c.name, func() (string, error) {
					err := op(w, i-1)
					if err == nil || ctx.Err() != nil {
						return "", ctx.Err()
					}
					fmt.Printf("%s: retrying operation %d of %d: %v\n", c.name, i, n, err)
					return err.Error(), nil
				})
			}
			return err
		})
	}
	return g.Wait()
}
