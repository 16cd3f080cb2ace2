package expiry

import (
	"context"
	"log/slog"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// keepTime is how long an expired credential stays, so that its bearer is told why it is refused.
	keepTime = 7 * 24 * time.Hour
	// sweepEvery is the pause between two sweeps.
	sweepEvery = 6 * time.Hour
)

// Sweeper deletes the credentials that expired more than keepTime ago. All fields are required.
type Sweeper struct {
	Registry *tenant.Registry
	// IsLeader reports whether this node leads the system range. It is harmless if two nodes sweep at once.
	IsLeader func() bool
	// EarliestMs returns the calendar, or the time of most nodes' clocks if that is earlier.
	EarliestMs func() int64
	// Yield waits until the store's gate allows a step of background work.
	Yield  func(context.Context) error
	Audit  func(act.Act)
	Logger *slog.Logger
}

// Run sweeps until ctx ends. If a cluster starts with all clocks far ahead, valid credentials look long expired, and a deletion cannot be
// undone. So a sweep goes by the time before its pause, unless the present one is earlier. That leaves hours to correct the clocks.
func (s Sweeper) Run(ctx context.Context) error {
	for {
		earlierMs := s.EarliestMs()
		if (wait.Real{}).Sleep(ctx, sweepEvery) != nil {
			return nil
		}
		deleted, err := s.sweep(ctx, min(earlierMs, s.EarliestMs())-keepTime.Milliseconds())
		if deleted > 0 {
			s.Audit(act.Act{Kind: act.Admin, Name: "DeleteExpiredCredentials", Outcome: act.OK,
				Details: map[string]string{"count": strconv.Itoa(deleted)}})
		}
		if err != nil && ctx.Err() == nil {
			s.Logger.Warn("some expired credentials stay until the next sweep", "error", err)
		}
	}
}

func (s Sweeper) sweep(ctx context.Context, beforeMs int64) (total int, err error) {
	for cursor := ""; s.IsLeader(); {
		if err := s.Yield(ctx); err != nil {
			return total, err
		}
		next, deleted, err := s.Registry.DeleteExpired(ctx, beforeMs, cursor)
		total, cursor = total+deleted, next
		if err != nil || next == "" {
			return total, err
		}
	}
	return total, nil
}
