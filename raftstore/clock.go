package raftstore

import (
	"sync/atomic"
	"time"
)

// clockStep is the smallest jump of the wall clock that makes newClock check whether the machine was suspended. A
// shorter suspension goes unnoticed. That is safe, because a leader's lease ends much more than clockStep before its
// followers may vote again.
const clockStep = time.Millisecond

// goClocks returns a function that reads Go's monotonic clock, which stands still while the machine sleeps, and the
// wall clock.
func goClocks() func() (awake, wall time.Duration) {
	began := time.Now()
	return func() (awake, wall time.Duration) {
		now := time.Now()
		return now.Sub(began), time.Duration(now.UnixNano())
	}
}

// newClock returns a monotonic clock that includes the time for which the machine was suspended. The read function
// comes from goClocks, and the slept function returns the total time spent suspended.
//
// Every lease check reads this clock, and slept costs several system calls, so its result is cached. The cache is
// refreshed when the offset between the wall clock and Go's monotonic clock changes, which happens after a suspension
// or when the wall clock is set.
func newClock(
	read func() (awake, wall time.Duration), slept func() time.Duration,
) func() time.Duration {
	type sleep struct{ slept, ahead time.Duration }
	var last atomic.Pointer[sleep]
	return func() time.Duration {
		awake, wall := read()
		s := last.Load()
		if s == nil || (wall-awake-s.ahead).Abs() >= clockStep {
			s = &sleep{slept(), wall - awake}
			last.Store(s)
		}
		return awake + s.slept
	}
}
