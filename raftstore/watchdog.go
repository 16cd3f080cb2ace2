package raftstore

import (
	"fmt"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto/watchdog"
)

// writeProgress is what the goroutine of a queue shows to the watchdog.
type writeProgress struct {
	writing atomic.Bool
	written atomic.Uint64 // batches
}

// advanced returns a function that reports whether a batch was written since its last call.
func (p *writeProgress) advanced() func() bool {
	var seen uint64
	return func() bool {
		before := seen
		seen = p.written.Load()
		return seen != before
	}
}

// Checks returns what must not stand still. Workers and the log writer are not among them, because the store gives up its
// leadership by itself if they hang (runSupport, replica.Config.OverdueTicks).
func (s *Store) Checks() []watchdog.Check {
	checks := []watchdog.Check{
		{Name: "the lock of the leases", Lock: &s.liveness.mu},
		{Name: "the lock of the pending proposals", Lock: &s.proposals.mu},
		{Name: "the lock of the pending reads", Lock: &s.reads.mu},
	}
	for i, w := range s.workers {
		applies := &w.applies.progress
		idle := func() bool { return !applies.writing.Load() && len(w.applies.wake) == 0 }
		applied, logged := applies.advanced(), s.logs.progress.advanced()
		// A slow disk or a write stall of the engine holds up the log writer too.
		checks = append(checks, watchdog.Check{Name: fmt.Sprint("the applier of worker ", i),
			Works: func() bool { return applied() || idle() }, Excused: func() bool { return !logged() }})
	}
	return checks
}
