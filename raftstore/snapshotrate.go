package raftstore

import (
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// rateCredit is for how long a rate that was not used may be made up for. It absorbs the inaccuracy of sleeping.
const rateCredit = 50 * time.Millisecond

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

// paceSnapshot is called after each chunk of a range snapshot. It pauses for the rate, and while clients suffer.
func (s *Store) paceSnapshot(ctx context.Context, rate *snapshotRate, bytes uint64) error {
	if pause := rate.charge(bytes, time.Now()); pause > 0 {
		_ = wait.Real{}.Sleep(ctx, pause) // its error is that of ctx
	}
	if s.cfg.Yield != nil && bytes > 0 {
		_ = s.cfg.Yield(ctx)
	}
	return ctx.Err()
}
