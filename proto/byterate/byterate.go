// Package byterate limits the bytes per second of background work, such as range snapshots, comparisons of replicas
// and backups.
package byterate

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/vipkv/vipkv/proto/wait"
)

// Credit is the longest idle time whose bytes can be used later. It absorbs the inaccuracy of sleeping.
const Credit = 50 * time.Millisecond

// Limiter is one rate that any number of goroutines share. The zero value limits nothing.
type Limiter struct {
	mu     sync.Mutex
	bucket *rate.Limiter // nil: no limit
}

// Set changes the rate, also for work in progress. 0 removes the limit.
func (l *Limiter) Set(bytesPerSecond uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	limit, burst := rate.Limit(bytesPerSecond), max(1, int(float64(bytesPerSecond)*Credit.Seconds()))
	switch {
	case bytesPerSecond == 0:
		l.bucket = nil
	case l.bucket == nil:
		l.bucket = rate.NewLimiter(limit, burst)
	default:
		l.bucket.SetLimit(limit)
		l.bucket.SetBurst(burst)
	}
}

// Charge counts bytes that were just transferred, and returns how long the caller must pause.
func (l *Limiter) Charge(bytes uint64) (pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// A bucket refuses a reservation above its burst, so larger amounts are reserved in pieces.
	for now := time.Now(); l.bucket != nil && bytes > 0; {
		piece := min(bytes, uint64(l.bucket.Burst()))
		pause, bytes = l.bucket.ReserveN(now, int(piece)).DelayFrom(now), bytes-piece
	}
	return pause
}

// Wait calls Charge and pauses. It fails only with the error of ctx.
func (l *Limiter) Wait(ctx context.Context, bytes uint64) error {
	if pause := l.Charge(bytes); pause > 0 {
		return wait.Real{}.Sleep(ctx, pause)
	}
	return ctx.Err()
}
