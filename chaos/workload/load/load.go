package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	paceDefault = 40 * time.Millisecond
	// lateMax is how far a client may fall behind the schedule of Config.Rate. Operations overdue by more are skipped.
	lateMax = 5 * time.Second
)

// Config configures a Load.
type Config struct {
	// Stores by tenant name; "" is for operations without a tenant. Each tenant of the workloads needs a store.
	Stores map[string]workload.Store
	// Workloads, with unique names. Required.
	Workloads []workload.Workload
	// Pace is the mean pause of a client between two operations. Default 40 ms.
	Pace time.Duration
	// Rate is the number of operations per second of all clients together. If Rate is set, the load is an open loop: after
	// a slow response, a client works without pauses until it has caught up, but skips operations that are more than 5 s
	// overdue. If Rate is 0, the load is a closed loop, in which clients pause for Pace.
	Rate float64
	// Seed seeds the random choice of operations. It does not make a run reproducible, because the timing varies.
	Seed uint64
}

func (c *Config) validate() error {
	if len(c.Workloads) == 0 {
		return errors.New("load: no workloads")
	}
	if c.Rate < 0 || c.Pace < 0 {
		return errors.New("load: Rate or Pace is negative")
	}
	seen := map[string]bool{}
	for _, w := range c.Workloads {
		if seen[w.Name()] {
			return fmt.Errorf("load: two workloads are named %s", w.Name())
		}
		seen[w.Name()] = true
	}
	return nil
}

// Load runs the clients of all workloads.
type Load struct {
	Began time.Time // time 0 of the history
	cfg   Config
	pace  atomic.Int64 // cfg.Pace in nanoseconds, or the pace that gives the rate
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu         sync.Mutex   // guards the fields below and the workloads; not held during store calls
	ops        []history.Op // ordered by return time
	lastClient int          // number of the newest client
}

// Start executes the Setup of each workload, retrying each operation until it succeeds or ctx ends, and then
// starts the clients. The clients run until Stop, even if ctx ends.
func Start(ctx context.Context, cfg Config) (*Load, error) {
	cfg.Pace = cmp.Or(cfg.Pace, paceDefault)
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	working, stop := context.WithCancel(context.Background())
	l := &Load{cfg: cfg, Began: time.Now(), stop: stop}
	for _, w := range cfg.Workloads {
		if err := l.complete(ctx, w, w.Setup()); err != nil {
			stop()
			return nil, fmt.Errorf("load: prepare %s: %w", w.Name(), err)
		}
	}
	if l.pace.Store(int64(cfg.Pace)); cfg.Rate > 0 {
		l.SetRate(cfg.Rate)
	}
	n := uint64(0)
	for _, w := range cfg.Workloads {
		for slot := range w.Clients() {
			n++
			r := rand.New(rand.NewPCG(cfg.Seed, n))
			l.wg.Go(func() { l.runClient(working, w, slot, r) })
		}
	}
	return l, nil
}

// SetRate changes Config.Rate of a load that was started with one. A client that is pausing finishes its pause first.
func (l *Load) SetRate(rate float64) {
	clients := 0
	for _, w := range l.cfg.Workloads {
		clients += w.Clients()
	}
	l.pace.Store(max(1, int64(float64(clients)/rate*float64(time.Second))))
}

// runClient runs one client until ctx ends. slot is its index among the clients of the workload.
func (l *Load) runClient(ctx context.Context, w workload.Workload, slot int, r *rand.Rand) {
	number, pace := 0, l.pace.Load() // execute assigns the client's number
	due := l.Now() + r.Int64N(pace)  // time of the next operation; random, to stagger the clients
	for (wait.Real{}).Sleep(ctx, time.Duration(due-l.Now())) == nil {
		op := l.draw(w, r, slot)
		l.execute(context.Background(), w, &number, &op)
		if changed := l.pace.Load(); changed != pace {
			pace, due = changed, l.Now()+r.Int64N(changed) // staggers the clients again
		} else if l.cfg.Rate > 0 {
			due = max(due+pace, l.Now()-int64(lateMax))
		} else {
			due = l.Now() + pace/2 + r.Int64N(pace)
		}
	}
}

// complete executes operations in order, and retries each until it succeeds or ctx ends.
func (l *Load) complete(ctx context.Context, w workload.Workload, ops []history.Op) error {
	number := 0
	exec := func(op *history.Op) { l.execute(ctx, w, &number, op) }
	return workload.Complete(ctx, wait.Real{}, ops, exec)
}

// execute executes one operation and records it. *client is the client's number in the history, or 0 if execute
// must assign a new number. It is 0 before the client's first operation, and after an operation of unknown outcome.
func (l *Load) execute(ctx context.Context, w workload.Workload, client *int, op *history.Op) {
	op.Invoke = l.Now()
	workload.Exec(ctx, l.cfg.Stores[op.Tenant], op)
	l.mu.Lock()
	defer l.mu.Unlock()
	if *client == 0 {
		l.lastClient++
		*client = l.lastClient
	}
	op.Client, op.Return = *client, l.Now()
	if op.Type == history.Info {
		*client = 0
	}
	w.Ended(op)
	l.ops = append(l.ops, *op)
}

func (l *Load) draw(w workload.Workload, r *rand.Rand, slot int) history.Op {
	l.mu.Lock()
	defer l.mu.Unlock()
	return w.Draw(r, slot)
}

// Now returns the time of the history's clock, in nanoseconds.
func (l *Load) Now() int64 { return time.Since(l.Began).Nanoseconds() }

// Stop stops the clients and waits for their operations in flight.
func (l *Load) Stop() {
	l.stop()
	l.wg.Wait()
}

// Final executes the final reads of each workload and retries each until it succeeds or ctx ends. Call it after
// Stop, when all faults are over.
func (l *Load) Final(ctx context.Context) error {
	for _, w := range l.cfg.Workloads {
		if err := l.complete(ctx, w, w.Final()); err != nil {
			return fmt.Errorf("load: final reads of %s: %w", w.Name(), err)
		}
	}
	return nil
}

// Ops returns the operations recorded so far.
func (l *Load) Ops() []history.Op {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.ops)
}

// Since counts the operations that have returned since from, a time on the clock of Now.
func (l *Load) Since(from int64) history.Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := sort.Search(len(l.ops), func(i int) bool { return l.ops[i].Return >= from })
	return history.CountAll(l.ops[first:])
}
