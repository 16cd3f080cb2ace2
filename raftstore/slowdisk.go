package raftstore

import (
	"context"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// slowDisk counts the ticks at which this store's disk lagged behind a quorum of some range (see
// replica.Config.OverdueTicks). The ticks of all cores are added up.
type slowDisk struct {
	ticks atomic.Uint64
	// armed is set by NotifySlowDisk. The next call of noteSlowDisk clears it and signals the wake channel.
	armed atomic.Bool
	wake  atomic.Pointer[chan<- struct{}]
}

// noteSlowDisk records one Effects.SlowDisk.
func (s *Calls) noteSlowDisk() {
	s.slowDisk.ticks.Add(1)
	if w := s.slowDisk.wake.Load(); w != nil && s.slowDisk.armed.CompareAndSwap(true, false) {
		wait.Signal(*w)
	}
}

// SlowDisk returns the number of ticks at which this store's disk lagged behind a quorum of some range.
func (s *Calls) SlowDisk() uint64 { return s.slowDisk.ticks.Load() }

// NotifySlowDisk arranges for one signal on wake, the next time that the count returned by SlowDisk increases. wake
// must have capacity 1.
func (s *Calls) NotifySlowDisk(wake chan<- struct{}) {
	s.slowDisk.wake.Store(&wake)
	s.slowDisk.armed.Store(true)
}

// AwaitsQuorum reports whether the range's log has entries that are not known to be committed.
func (s *Calls) AwaitsQuorum(ctx context.Context, id proto.RangeID) (bool, error) {
	var awaits atomic.Bool // the core may answer after ctx has ended
	err := s.runOnCore(ctx, id, func(c *replica.Core) { awaits.Store(c.AwaitsQuorum(id)) })
	return awaits.Load(), err
}
