package tso

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto/fault"
)

// A request that finds CallsMax calls in flight waits for one to return, and then shares the next with many others. That saves
// CPU time, and costs little while the oracle is near. If it is far, the Batcher makes further calls at even intervals.

const (
	// The oracle is far if no call has taken less than farMs for nearKeepMs. A busy node makes most calls slow, but distance
	// makes all of them slow.
	farMs, nearKeepMs = 10, 3000
	// farCallsMax is how many calls to a far oracle may be in flight beyond CallsMax.
	farCallsMax = 16
)

// distance is what the last calls have shown. The zero value means near.
type distance struct {
	nearUntil atomic.Int64 // a reading of BatcherConfig.MonotonicMs
	tripMs    atomic.Int64 // the duration of the last call if the oracle is far, and otherwise 0
}

// Far reports whether this node waits for the network to the oracle, and has the CPU time for more and smaller batches. It is
// only a hint, and does not block.
func (b *Batcher) Far() bool {
	return b.distance.tripMs.Load() != 0 || fault.Buggify("oracle-seems-far")
}

// NoteLocal records that this node has got timestamps from its own oracle.
func (b *Batcher) NoteLocal() {
	if b.distance.tripMs.Load() != 0 {
		b.distance.tripMs.Store(0)
	}
}

// noteCall records a successful call that has just returned.
func (b *Batcher) noteCall(beganMs int64) {
	d, now := &b.distance, b.cfg.MonotonicMs()
	tripMs := now - beganMs
	if tripMs < farMs {
		d.nearUntil.Store(now + nearKeepMs)
	}
	if now < d.nearUntil.Load() || b.cfg.ShortOfCPU != nil && b.cfg.ShortOfCPU() {
		tripMs = 0
	}
	d.tripMs.Store(tripMs)
}

// farLoop makes the further calls, at most farCallsMax in each round trip. It returns when ctx and all its calls have ended.
func (b *Batcher) farLoop(ctx context.Context, fetch Fetch) {
	free := make(chan struct{}, farCallsMax)
	for range farCallsMax {
		free <- struct{}{}
	}
	for ctx.Err() == nil && b.cfg.Wait.Await(ctx, b.wakeFar) == nil && b.cfg.Wait.Await(ctx, free) == nil {
		batch, count := b.takeBatch()
		if len(batch) == 0 { // another loop was idle
			free <- struct{}{}
			continue
		}
		b.cfg.Wait.Go(func() {
			b.call(ctx, fetch, batch, count)
			free <- struct{}{}
		})
		_ = b.cfg.Wait.Sleep(ctx, time.Duration(b.distance.tripMs.Load())*time.Millisecond/farCallsMax) // the loop checks ctx
	}
	for range farCallsMax {
		_ = b.cfg.Wait.Await(context.Background(), free) // this context never ends
	}
}
