package chat

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/workload/ledger"
)

// drainTimeout is how long the deliveries may take after the last send.
const drainTimeout = time.Minute

// Follow calls work while the new messages of all tenants are delivered. It returns, for each message that work has
// sent, the milliseconds from the start of its send to its delivery. It fails unless all of them arrive. No operation may be in
// flight when Follow is called, or when work returns.
func (r *Run) Follow(ctx context.Context, work func(context.Context) error) ([]float64, error) {
	f := new(ledger.Ledger[int])
	r.feed = f
	defer func() { r.feed = nil }()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g, following := errgroup.WithContext(ctx)
	err := r.store.Follow(following, g, func(m Message) { r.receive(f, m) })
	if err == nil {
		err = work(following)
	}
	if err == nil {
		observe.Poll(following, drainTimeout, f.Complete) // Take names what is missing
	}
	if following.Err() != nil {
		err = errors.Join(err, fmt.Errorf("live delivery: %w", context.Cause(following)))
	}
	stop()
	_ = g.Wait() // an error before stop is the cause of following
	if err != nil {
		return nil, err
	}
	delivered, err := f.Take()
	return delivered.Millis(time.Time{}), err
}

// receive checks a delivered message. The messages of a conversation must arrive in order. They may be repeated, as
// after a reconnection.
func (r *Run) receive(f *ledger.Ledger[int], m Message) {
	conversation := len(r.states)
	if len(m.Body) >= headerBytes {
		conversation, _ = parseHeader(m.Body)
	}
	if conversation >= len(r.states) {
		r.reject("a message of no conversation was delivered: %.40q", m.Body)
		return
	}
	r.checkMessage(r.data.Conversations[conversation], m)
	f.Received(conversation, m.Number, m.Body)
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
