package chat

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto/wait"
)

// drainTimeout is how long the deliveries may take after the last send.
const drainTimeout = time.Minute

// feed tracks the live delivery of messages.
type feed struct {
	mu      sync.Mutex
	pending map[uint64]delivery // by the id of the message
	delays  []time.Duration
}

type delivery struct {
	sent time.Time
	done chan struct{}
}

func (f *feed) expect(id uint64, sent time.Time) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	d := delivery{sent, make(chan struct{})}
	f.pending[id] = d
	return d.done
}

// forget stops waiting for a message whose send has failed. It may arrive nevertheless.
func (f *feed) forget(id uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.pending, id)
}

func (f *feed) arrive(id uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if d, ok := f.pending[id]; ok {
		delete(f.pending, id)
		f.delays = append(f.delays, time.Since(d.sent))
		close(d.done)
	}
}

// drain waits until all pending messages have arrived.
func (f *feed) drain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	for {
		f.mu.Lock()
		n := len(f.pending)
		f.mu.Unlock()
		if n == 0 {
			return nil
		}
		if err := (wait.Real{}).Sleep(ctx, 10*time.Millisecond); err != nil {
			return fmt.Errorf("%d acknowledged messages were not delivered: %w", n, err)
		}
	}
}

// Follow calls work while the new messages of all tenants are delivered. It returns, for each message that work has
// sent, the time from the start of its send to its delivery. It fails unless all of them arrive. No operation may be in
// flight when Follow is called, or when work returns.
func (r *Run) Follow(ctx context.Context, work func(context.Context) error) ([]time.Duration, error) {
	f := &feed{pending: map[uint64]delivery{}}
	r.feed = f
	defer func() { r.feed = nil }()
	for i := range r.states {
		s := &r.states[i]
		s.mu.Lock()
		s.delivered = 0
		s.mu.Unlock()
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g, following := errgroup.WithContext(ctx)
	err := r.store.Follow(following, g, func(m Message) { r.receive(f, m) })
	if err == nil {
		err = work(following)
	}
	if err == nil {
		err = f.drain(following)
	}
	if following.Err() != nil {
		err = errors.Join(err, fmt.Errorf("live delivery: %w", context.Cause(following)))
	}
	stop()
	_ = g.Wait() // an error before stop is the cause of following
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.delays, err
}

// receive checks a delivered message. The messages of a conversation must arrive in order. They may be repeated, as
// after a reconnection.
func (r *Run) receive(f *feed, m Message) {
	conversation := len(r.states)
	if len(m.Body) >= headerBytes {
		conversation, _ = parseHeader(m.Body)
	}
	if conversation >= len(r.states) {
		r.reject("a message of no conversation was delivered: %.40q", m.Body)
		return
	}
	id, ok := r.checkMessage(r.data.Conversations[conversation], m)
	if !ok {
		return
	}
	s := &r.states[conversation]
	s.mu.Lock()
	before := s.delivered
	s.delivered = max(before, m.Number)
	s.mu.Unlock()
	if before > 0 && m.Number > before+1 {
		r.reject("conversation %d: number %d was delivered after %d", conversation, m.Number, before)
	}
	f.arrive(id)
}

// Deliver sends a message and waits until it has been delivered. It may be called only by the work of Follow.
func (r *Run) Deliver(ctx context.Context, random *rand.Rand) error {
	delivered, err := r.send(ctx, random)
	if err != nil {
		return err
	}
	select {
	case <-delivered:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
