package verify

import (
	"context"
	"maps"
	"math"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/raftstore/replica"
)

const (
	sweepEveryMax = time.Minute
	retryAfterMs  = 60_000
	// incompleteRetryMs is the time after which an incomplete check is repeated once. It outlasts the restart of a node.
	incompleteRetryMs = 3_600_000
	checkTimeout      = 30 * time.Minute
)

// schedule says which ranges are due. Each range has a fixed moment in each interval, which follows from its id. So the
// checks are spread evenly, and all stores agree on them without a stored record. Every replica's store notes a check,
// so a new leader makes up for one that its predecessor has missed.
type schedule struct {
	mu sync.Mutex
	// sinceMs is when each replica of this store was last compared, or first seen. retryMs is when a failed check is
	// repeated.
	sinceMs, retryMs map[proto.RangeID]int64
	// incomplete has the ranges whose last check by this store was incomplete.
	incomplete map[proto.RangeID]bool
}

// lastTurnMs returns the newest moment of a range that is not after nowMs.
func lastTurnMs(id proto.RangeID, nowMs, intervalMs int64) int64 {
	const golden = 0x9E3779B97F4A7C15 // spreads consecutive ids evenly
	phase, _ := bits.Mul64(uint64(id)*golden, uint64(intervalMs))
	return nowMs - (nowMs+intervalMs-int64(phase))%intervalMs
}

// due returns the ranges whose turn has come, sorted. present lists the ranges of this store's replicas.
func (s *schedule) due(present []proto.RangeID, nowMs, intervalMs int64) (due []proto.RangeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, retry := make(map[proto.RangeID]int64, len(present)), map[proto.RangeID]int64{}
	for _, id := range present {
		last, known := s.sinceMs[id]
		if !known {
			last = nowMs
		}
		since[id] = last
		next := int64(math.MaxInt64)
		if at, failed := s.retryMs[id]; failed {
			retry[id], next = at, at
		} else if turn := lastTurnMs(id, nowMs, intervalMs); turn > last {
			next = turn
		}
		if next <= nowMs {
			due = append(due, id)
		}
	}
	s.sinceMs, s.retryMs = since, retry
	maps.DeleteFunc(s.incomplete, func(id proto.RangeID, _ bool) bool { _, present := since[id]; return !present })
	slices.Sort(due)
	return due
}

func (s *schedule) checked(id proto.RangeID, nowMs int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sinceMs != nil {
		s.sinceMs[id] = nowMs
	}
	delete(s.retryMs, id)
}

func (s *schedule) retry(id proto.RangeID, nowMs int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.retryMs != nil {
		s.retryMs[id] = nowMs + retryAfterMs
	}
}

// noteIncomplete notes whether a check was incomplete, and reports whether the one before was too.
func (s *schedule) noteIncomplete(id proto.RangeID, incomplete bool, nowMs int64) (again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !incomplete:
		delete(s.incomplete, id)
		return false
	case s.incomplete[id]:
		return true
	case s.incomplete == nil:
		s.incomplete = map[proto.RangeID]bool{}
	}
	if s.incomplete[id] = true; s.retryMs != nil {
		s.retryMs[id] = nowMs + incompleteRetryMs
	}
	return false
}

// runChecks checks the due ranges that this store leads, one at a time, until ctx ends.
func (v *Verifier) runChecks(ctx context.Context) {
	interval := func() time.Duration { return time.Duration(v.interval.Load()) }
	for v.pause(ctx, min(interval()/4, sweepEveryMax), v.wakeChecks) {
		if !v.cfg.ClusterVersion.Open(version.Checks) {
			continue
		}
		var present []proto.RangeID
		v.cfg.Store.Statuses(func(st *replica.Status) bool {
			present = append(present, st.Range)
			return true
		})
		for _, id := range v.schedule.due(present, v.cfg.NowMs(), interval().Milliseconds()) {
			if led, err := v.cfg.Store.Begin(id); err != nil || len(led.Descriptor.Replicas) < 2 {
				continue
			}
			limited, cancel := context.WithTimeout(ctx, checkTimeout)
			_, err := v.check(limited, id, false)
			cancel()
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				v.schedule.retry(id, v.cfg.NowMs())
				v.cfg.Logger.Info("the replicas of a range were not compared", "range", uint64(id), "error", err)
			}
		}
	}
}
