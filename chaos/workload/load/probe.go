package load

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
)

// probePace is the time between two writes to a key of a Probe: 20 writes a second.
const probePace = 50 * time.Millisecond

// Probe writes to keys at a fixed rate and records when each write was acknowledged. It does not wait for one write
// before it starts the next, so the rate stays the same while the cluster hangs.
type Probe struct {
	store workload.Store
	keys  [][]byte
	began time.Time
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu     sync.Mutex
	ops    []history.Op
	lastOK []int64 // lastOK[i] is the time of the last acknowledgement for keys[i]
}

// StartProbe starts to write to keys until Stop. Each key should be in a range of its own.
func StartProbe(store workload.Store, keys [][]byte) *Probe {
	ctx, stop := context.WithCancel(context.Background())
	p := &Probe{store: store, keys: keys, began: time.Now(), stop: stop,
		lastOK: make([]int64, len(keys))}
	for i := range keys {
		p.wg.Go(func() { p.run(ctx, i) })
	}
	return p
}

func (p *Probe) run(ctx context.Context, key int) {
	t := time.NewTicker(probePace)
	defer t.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			p.wg.Go(func() { p.put(key, n) })
		}
	}
}

// put writes the number n to p.keys[key], and records the operation.
func (p *Probe) put(key, n int) {
	op := history.Op{Kind: history.Write, Key: string(p.keys[key]), Arg: strconv.Itoa(n)}
	op.Invoke = p.Now()
	workload.Exec(context.Background(), p.store, &op)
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
