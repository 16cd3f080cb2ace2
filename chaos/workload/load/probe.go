package load

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
)

// probePace is the time between two writes to a key of a Probe: 20 writes a second.
const probePace = 50 * time.Millisecond

// Probe puts a steady load on some keys, and records when each operation succeeded. Each key should be in a range of its
// own.
type Probe struct {
	keys  [][]byte
	began time.Time
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu     sync.Mutex
	ops    []history.Op
	lastOK []int64 // lastOK[i] is the time of the last acknowledgement for keys[i]
}

// startProbe calls run for the index of each key, in a goroutine of its own. Stop ends the context.
func startProbe(keys [][]byte, run func(ctx context.Context, p *Probe, key int)) *Probe {
	ctx, stop := context.WithCancel(context.Background())
	p := &Probe{keys: keys, began: time.Now(), stop: stop, lastOK: make([]int64, len(keys))}
	for i := range keys {
		p.wg.Go(func() { run(ctx, p, i) })
	}
	return p
}

// StartProbe starts to write to keys until Stop. It does not wait for one write before it starts the next, so the rate
// stays the same while the cluster hangs.
func StartProbe(store workload.Store, keys [][]byte) *Probe {
	return startProbe(keys, func(ctx context.Context, p *Probe, key int) {
		p.pace(ctx, func(n int) { p.record(key, p.put(store, key, n)) })
	})
}

// StartTxnProbe starts one caller for each key, which runs one transaction after the other until Stop. A transaction
// reads and writes two keys of that caller alone: one beside its key, and one beside the next key. So a fault is likely
// to interrupt a commit, and the caller then has to get past the intents that the commit has left.
func StartTxnProbe(c *client.Client, keys [][]byte) *Probe {
	return startProbe(keys, func(ctx context.Context, p *Probe, key int) {
		pair := [][]byte{fmt.Appendf(nil, "%s/from", keys[key]), fmt.Appendf(nil, "%s/to", keys[(key+1)%len(keys)])}
		for n := 0; ctx.Err() == nil; n++ {
			op := p.newOp(key, n)
			ctx := context.WithoutCancel(ctx)
			_, err := c.Txn(ctx, func(tx *client.Tx) error {
				_, err := tx.BatchGet(ctx, pair)
				tx.Put(pair[0], []byte(op.Arg))
				tx.Put(pair[1], []byte(op.Arg))
				return err
			})
			op.Type, op.Err = workload.Outcome(err)
			p.record(key, op)
			if err != nil {
				time.Sleep(probePace)
			}
		}
	})
}

// StartWatchProbe writes like StartProbe, and watches each key. A write counts as successful when the watch delivers it.
func StartWatchProbe(c *client.Client, keys [][]byte) *Probe {
	return startProbe(keys, func(ctx context.Context, p *Probe, key int) {
		p.wg.Go(func() {
			p.pace(ctx, func(n int) {
				if op := p.put(c, key, n); op.Type != history.OK {
					p.record(key, op)
				}
			})
		})
		target := client.KeySpan(keys[key], append(slices.Clone(keys[key]), 0))
		for batch, err := range c.Watch(ctx, target, client.WatchOptions{}) {
			op := p.newOp(key, 0)
			op.Type, op.Err = workload.Outcome(err)
			if err != nil && ctx.Err() == nil {
				p.record(key, op)
			}
			for _, change := range batch.Changes {
				op.Arg = string(change.Value)
				p.record(key, op)
			}
		}
	})
}

// pace calls write with 0, 1, 2 and so on, once in each probePace and in a goroutine of its own, until ctx ends.
func (p *Probe) pace(ctx context.Context, write func(n int)) {
	t := time.NewTicker(probePace)
	defer t.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			p.wg.Go(func() { write(n) })
		}
	}
}

// newOp returns a write of the number n to p.keys[key] that begins now.
func (p *Probe) newOp(key, n int) history.Op {
	return history.Op{Kind: history.Write, Key: string(p.keys[key]), Arg: strconv.Itoa(n), Invoke: p.Now()}
}

// put writes the number n to p.keys[key].
func (p *Probe) put(store workload.Store, key, n int) history.Op {
	op := p.newOp(key, n)
	workload.Exec(context.Background(), store, &op)
	return op
}

// record notes an operation on p.keys[key] that has just ended.
func (p *Probe) record(key int, op history.Op) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if op.Return = p.Now(); op.Type == history.OK {
		p.lastOK[key] = op.Return
	}
	p.ops = append(p.ops, op)
}

// Stop stops writing, waits for the writes in flight, and returns all writes.
func (p *Probe) Stop() []history.Op {
	p.stop()
	p.wg.Wait()
	return p.ops
}

// Now returns the time since the probe started, in nanoseconds.
func (p *Probe) Now() int64 { return time.Since(p.began).Nanoseconds() }

// Silence returns the longest time that any key has now gone without an acknowledged write.
func (p *Probe) Silence() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Duration(p.Now() - slices.Min(p.lastOK))
}
