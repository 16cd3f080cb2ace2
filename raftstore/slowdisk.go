package raftstore

import (
	"sync/atomic"

	"github.com/vipkv/vipkv/proto/wait"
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
