package raftstore

import (
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// rateCredit is for how long a rate that was not used may be made up for. It absorbs the inaccuracy of sleeping.
const rateCredit = 50 * time.Millisecond

// yieldBytes is how much of a range snapshot is transferred between two calls of Config.Yield. It keeps a repair going
// under lasting congestion.
const yieldBytes = 2 << 20

// snapshotRate limits the bytes of all range snapshots that a store sends, or of all that it receives.
type snapshotRate struct {
	mu             sync.Mutex
	bytesPerSecond uint64
	due            time.Time // when the bytes so far will have been paid for
}

func (r *snapshotRate) set(bytesPerSecond uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytesPerSecond = bytesPerSecond
}

// charge counts bytes that were transferred at now, and returns how long the transfer must pause.
func (r *snapshotRate) charge(bytes uint64, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if earliest := now.Add(-rateCredit); r.due.Before(earliest) {
		r.due = earliest
	}
	r.due = r.due.Add(time.Duration(float64(bytes) / float64(r.bytesPerSecond) * float64(time.Second)))
	return max(0, r.due.Sub(now))
}

// SetSnapshotRate changes Config.SnapshotBytesPerSecond, also for the range snapshots in flight.
func (s *Store) SetSnapshotRate(bytesPerSecond uint64) {
	s.sendRate.set(bytesPerSecond)
	s.receiveRate.set(bytesPerSecond)
}

// snapshotPace paces one end of one range snapshot.
type snapshotPace struct {
	rate      *snapshotRate
	yield     func(context.Context) error // may be nil
	unyielded uint64                      // bytes since the last call of yield
}

// after is called after each chunk. It pauses for the rate, and while clients suffer.
func (p *snapshotPace) after(ctx context.Context, bytes uint64) error {
	if pause := p.rate.charge(bytes, time.Now()); pause > 0 {
		_ = wait.Real{}.Sleep(ctx, pause) // its error is that of ctx
	}
	if p.unyielded += bytes; p.yield != nil && p.unyielded >= yieldBytes {
		p.unyielded = 0
		_ = p.yield(ctx)
	}
	return ctx.Err()
}
