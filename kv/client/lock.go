package client

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/dial"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// locksMax is the largest number of advisory locks in one transaction.
	locksMax = 100
	// conflictLocksMax is the largest number of keys that Txn locks automatically after a conflict.
	conflictLocksMax = 8
	// lockLifetime is the time after which the cluster lets a lock expire. It also bounds the release of locks.
	lockLifetime = time.Second
)

// locks holds the advisory locks of one transaction (see TxnOptions.Lock), across all runs of its function.
type locks struct {
	c *Client
	// owner identifies the transaction to the cluster, which queues the waiting transactions by the time in this id,
	// the oldest first. All runs use the same id, so that the transaction keeps its place in the queue.
	owner RequestID
	// keys are locked before each run. They are sorted, because transactions that lock keys in the same order
	// cannot deadlock.
	keys      [][]byte
	held      [][]byte // the locks that this run has acquired
	requested [][]byte // the locks that this run has requested, acquired or not
}

// Lock waits for the advisory lock on a key, like TxnOptions.Lock. If possible, call Lock before the transaction's
// first read, which fixes the snapshot that all its reads see. If Lock has to wait after that read, the lock's holder
// will probably change the key. The snapshot is then stale, and the transaction will have to run again.
//
// If transactions wait for each other in a cycle, the youngest transaction gets a *rpcerr.DeadlockError, which names
// the cycle. If the function passed to Txn returns that error, Txn runs the function again. Before each further run,
// Txn acquires all locks that the earlier runs asked for. It takes them in key order, to avoid another deadlock.
func (tx *Tx) Lock(ctx context.Context, key []byte) error {
	if err := tx.locks.add(key); err != nil || tx.turn.held { // the lock's holder may be waiting for the turn
		return err
	}
	return tx.locks.acquire(ctx, bytes.Clone(key))
}

// lockAfterConflict makes the next runs lock the keys that this run has both read and written. Without locks,
// new transactions could overtake this transaction again and again while it backs off.
func (tx *Tx) lockAfterConflict() {
	// add cannot fail: conflictKeys returns no keys if they would make more than conflictLocksMax locks.
	_ = tx.locks.add(tx.conflictKeys()...)
}

// conflictKeys returns the keys that the run has both read and written, or nil if there are too many to lock.
func (tx *Tx) conflictKeys() (keys [][]byte) {
	for _, m := range tx.Mutations {
		if _, read := tx.read[string(m.Key)]; read {
			keys = append(keys, m.Key)
		}
	}
	for _, n := range tx.Numbers {
		if _, read := tx.read[string(n.Key)]; read {
			keys = append(keys, n.Key)
		}
	}
	total := len(tx.locks.keys)
	for _, key := range keys {
		if _, locked := slices.BinarySearchFunc(tx.locks.keys, key, bytes.Compare); !locked {
			total++
		}
	}
	if total > conflictLocksMax {
		return nil
	}
	return keys
}

// add inserts keys into l.keys, so that they are locked before each further run. It fails if the transaction would
// have more than locksMax locks.
func (l *locks) add(keys ...[]byte) error {
	for _, key := range keys {
		at, found := slices.BinarySearchFunc(l.keys, key, bytes.Compare)
		if found {
			continue
		}
		if len(l.keys) == locksMax {
			// Report the number of keys given, but at least locksMax+1.
			return rpcerr.TooLarge("number of locks", max(len(keys), locksMax+1), locksMax)
		}
		l.keys = slices.Insert(l.keys, at, bytes.Clone(key))
	}
	return nil
}

// identify sets l.owner, unless it is set.
func (l *locks) identify(ctx context.Context) (err error) {
	if l.owner == (RequestID{}) {
		l.owner, err = l.c.NewRequestID(ctx)
	}
	return err
}

// acquire waits for the locks on keys, one after the other. The caller must call release, also after an error.
func (l *locks) acquire(ctx context.Context, keys ...[]byte) (err error) {
	if len(keys) > 0 {
		if err = l.identify(ctx); err != nil {
			return err
		}
	}
	l.c.lockWaits.Add(keys, 1)
	defer l.c.lockWaits.Add(keys, -1)
	began := l.c.opts.World.Now()
	for _, key := range keys {
		if slices.ContainsFunc(l.held, func(k []byte) bool { return bytes.Equal(k, key) }) {
			continue
		}
		l.requested = append(l.requested, key)
		req := &vipkvpb.LockRequest{Key: key, Owner: requestID(l.owner), Holds: l.held}
		for granted := false; !granted; {
			if l.c.opts.World.Now().Sub(began) >= l.c.opts.Timeout {
				return fmt.Errorf("lock: %w",
					rpcerr.Throttled("timed out waiting for another transaction's lock", lockLifetime))
			}
			if granted, err = l.c.lock(ctx, req); err != nil {
				return err
			}
		}
		l.held = append(l.held, key)
	}
	return nil
}

// release releases the locks, as a best effort, even if the caller's context has ended.
func (l *locks) release(ctx context.Context) {
	if len(l.requested) == 0 {
		return
	}
	ctx, cancel := l.c.opts.World.Wait.WithTimeout(context.WithoutCancel(ctx), lockLifetime)
	defer cancel()
	for _, key := range l.requested {
		_, _ = l.c.lock(ctx, &vipkvpb.LockRequest{Key: key, Owner: requestID(l.owner), Release: true})
	}
	l.held, l.requested = nil, nil
}

// pipedLocksMax is the number of calls that may wait for locks on the connections of the other calls, which are faster.
const pipedLocksMax = streamsMax / 4

// firstLocksMax bounds the calls of one credential that wait at nodes for the first lock of a transaction. A node would
// refuse many more. A transaction that holds locks never waits for these calls, which may be waiting for it.
const firstLocksMax = 1024

// lock sends one request to acquire or release a lock. After a request to acquire, the result is true if the lock was
// granted, and false if another transaction still holds it.
func (c *Client) lock(ctx context.Context, req *vipkvpb.LockRequest) (granted bool, err error) {
	if !req.Release && len(req.Holds) == 0 && req.Turn == nil {
		limited, cancel := wait.WithLazyTimeout(ctx, c.opts.World.Wait, c.opts.Timeout)
		defer cancel()
		if err := c.pool.lockTurns.Acquire(limited, c.opts.Credential); err != nil {
			return false, fmt.Errorf("lock: %w: %w", err, errNotSent)
		}
		defer c.pool.lockTurns.Release(c.opts.Credential)
	}
	key := req.Key
	if writes := req.Turn.GetWrites(); len(writes) > 0 {
		key = writes[0]
	}
	err = c.do(ctx, call{name: "lock", key: routingKey(key), ungated: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			if !req.Release && !req.Renew {
				defer c.pool.waitingLocks.Add(-1)
				if c.pool.waitingLocks.Add(1) > pipedLocksMax {
					opts = append(opts, dial.Waits())
				}
			}
			res, err := vipkvpb.NewKVClient(conn).Lock(ctx, req, opts...)
			granted = res.GetHeld()
			return err
		}})
	return granted, err
}
