package raftstore

import (
	"context"

	"github.com/vipkv/vipkv/proto/byterate"
)

// yieldBytes is how much of a range snapshot is transferred between two calls of Config.Yield. It keeps a repair going
// under lasting congestion.
const yieldBytes = 2 << 20

// SetSnapshotRate changes Config.SnapshotBytesPerSecond, also for the range snapshots in flight.
func (s *Store) SetSnapshotRate(bytesPerSecond uint64) {
	s.sendRate.Set(bytesPerSecond)
	s.receiveRate.Set(bytesPerSecond)
}

// snapshotPace paces one end of one range snapshot.
type snapshotPace struct {
	rate      *byterate.Limiter
	yield     func(context.Context) error // may be nil
	unyielded uint64                      // bytes since the last call of yield
}

// after is called after each chunk. It pauses for the rate, and while clients suffer.
func (p *snapshotPace) after(ctx context.Context, bytes uint64) error {
	_ = p.rate.Wait(ctx, bytes) // its error is that of ctx
	if p.unyielded += bytes; p.yield != nil && p.unyielded >= yieldBytes {
		p.unyielded = 0
		_ = p.yield(ctx)
	}
	return ctx.Err()
}
