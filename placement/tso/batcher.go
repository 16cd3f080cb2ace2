package tso

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/proto/watchdog"
)

// Fetch takes count consecutive timestamps from the oracle. It finds the node on which the oracle serves, and may retry
// until ctx ends.
type Fetch func(ctx context.Context, count uint32) (first proto.Timestamp, err error)

// BatcherConfig configures a Batcher. Its numbers must be positive; DefaultBatcherConfig sets their normal values.
type BatcherConfig struct {
	// CallsMax is how many calls may be in flight (normally 2). With only one, a request that arrives just after a
	// call was sent would first have to wait for that call to return. A far oracle gets up to 16 more (far.go).
	CallsMax int
	// BatchMax is the most timestamps that a shared call asks for (normally 8,192), at most CountMax. A larger request
	// gets a call of its own.
	BatchMax int
	// QueueMax is how many requests may wait (normally 65,536). Further ones are refused as throttled.
	QueueMax int
	// CallTimeout bounds one call (normally 5 s).
	CallTimeout time.Duration
	// ShortOfCPU, if set, reports whether the node is saturated. It then makes no further calls to a far oracle.
	ShortOfCPU func() bool
	// MonotonicMs returns the time of a monotonic clock in milliseconds. Default: the real monotonic clock.
	MonotonicMs func() int64
	// Wait provides the timers and blocking operations, so that a simulator can control them. Default wait.Real.
	Wait wait.Scheduler
}

// DefaultBatcherConfig returns a complete config.
func DefaultBatcherConfig() BatcherConfig {
	return BatcherConfig{CallsMax: 2, BatchMax: 8192, QueueMax: 65_536, CallTimeout: 5 * time.Second,
		Wait: wait.Real{}}
}

// Validate checks the config.
func (c BatcherConfig) Validate() error {
	if c.CallsMax < 1 || c.BatchMax < 1 || c.BatchMax > CountMax || c.QueueMax < 1 || c.CallTimeout <= 0 {
		return fmt.Errorf("tso: batcher limits must be positive, and BatchMax at most CountMax: %+v", c)
	}
	return nil
}

// request is a pending call of Batcher.Timestamps. Its result fields are set before the done channel is closed.
type request struct {
	count int
	done  chan struct{}
	first proto.Timestamp
	err   error
}

func (r *request) answer(first proto.Timestamp, err error) {
	r.first, r.err = first, err
	close(r.done)
}

// Batcher groups concurrent requests for timestamps into shared calls.
type Batcher struct {
	cfg  BatcherConfig
	wake chan struct{} // wakes a loop when a request arrives; capacity CallsMax

	wakeFar  chan struct{} // the same for farLoop; capacity 1
	distance distance
	pulse    watchdog.Pulse

	mu struct {
		sync.Mutex
		waiting []*request
		stopped bool
	}
}

// NewBatcher returns a batcher. Requests wait until Run is called.
func NewBatcher(cfg BatcherConfig) (*Batcher, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Wait = wait.OrReal(cfg.Wait)
	if cfg.MonotonicMs == nil {
		began := time.Now()
		cfg.MonotonicMs = func() int64 { return time.Since(began).Milliseconds() }
	}
	return &Batcher{cfg: cfg, wake: make(chan struct{}, cfg.CallsMax), wakeFar: make(chan struct{}, 1)}, nil
}

// Timestamps returns the first of count consecutive timestamps. They are greater than every timestamp received by any
// caller before this call began. It fails with InvalidArgumentError unless 1 <= count <= CountMax, with ThrottledError
// if the queue is full, with wait.ErrStopping if Run has ended, or with an error from Fetch or the context.
func (b *Batcher) Timestamps(ctx context.Context, count int) (first proto.Timestamp, err error) {
	if err := checkCount(int64(count)); err != nil {
		return 0, err
	}
	r := &request{count: count, done: make(chan struct{})}
	b.mu.Lock()
	switch {
	case b.mu.stopped:
		b.mu.Unlock()
		return 0, wait.ErrStopping
	case len(b.mu.waiting) >= b.cfg.QueueMax:
		b.mu.Unlock()
		return 0, rpcerr.Throttled("too many requests wait for a timestamp", 10*time.Millisecond)
	}
	b.mu.waiting = append(b.mu.waiting, r)
	b.mu.Unlock()
	wait.Signal(b.wake)
	if b.Far() {
		wait.Signal(b.wakeFar)
	}
	if err := b.cfg.Wait.Await(ctx, r.done); err != nil {
		return 0, err // its timestamps are still fetched, but go unused
	}
	return r.first, r.err
}

// Run answers requests with timestamps from fetch until ctx ends, then fails all waiting requests and returns nil. It
// owns CallsMax goroutines, and those of farLoop.
func (b *Batcher) Run(ctx context.Context, fetch Fetch) error {
	loops := make([]func(), b.cfg.CallsMax)
	for i := range loops {
		loops[i] = func() { b.loop(ctx, fetch) }
	}
	wait.All(b.cfg.Wait, append(loops, func() { b.farLoop(ctx, fetch) })...)
	b.mu.Lock()
	b.mu.stopped = true
	unanswered := b.mu.waiting
	b.mu.waiting = nil
	b.mu.Unlock()
	for _, r := range unanswered {
		r.answer(0, wait.ErrStopping)
	}
	return nil
}

func (b *Batcher) loop(ctx context.Context, fetch Fetch) {
	for ctx.Err() == nil && b.cfg.Wait.Await(ctx, b.wake) == nil {
		for ctx.Err() == nil {
			batch, count := b.takeBatch()
			if len(batch) == 0 {
				break
			}
			b.call(ctx, fetch, batch, count)
		}
	}
}

// takeBatch removes a batch of waiting requests from the queue. Requests that arrive later must go into another batch
// (I6). count is the number of timestamps that the batch needs.
func (b *Batcher) takeBatch() (batch []*request, count int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := 0
	for n < len(b.mu.waiting) && (n == 0 || count+b.mu.waiting[n].count <= b.cfg.BatchMax) {
		count += b.mu.waiting[n].count
		n++
	}
	batch = b.mu.waiting[:n:n]
	b.mu.waiting = b.mu.waiting[n:]
	if len(b.mu.waiting) == 0 {
		b.mu.waiting = nil
	}
	return batch, count
}

// call fetches count timestamps in one call, and divides them among the requests of the batch.
func (b *Batcher) call(ctx context.Context, fetch Fetch, batch []*request, count int) {
	callCtx, cancel := b.cfg.Wait.WithTimeout(ctx, b.cfg.CallTimeout)
	defer cancel()
	beganMs := b.cfg.MonotonicMs()
	b.pulse.Leave()
	next, err := fetch(callCtx, uint32(count))
	b.pulse.Return()
	switch {
	case err == nil:
		b.noteCall(beganMs)
	case ctx.Err() != nil:
		err = wait.ErrStopping
	default:
		err = fmt.Errorf("take %d timestamps: %w", count, err)
	}
	for _, r := range batch {
		if err != nil {
			r.answer(0, err)
			continue
		}
		r.answer(next, nil)
		next += proto.Timestamp(r.count)
	}
}
