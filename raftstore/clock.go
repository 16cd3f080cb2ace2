package raftstore

import (
	"sync/atomic"
	"time"
)

// clockJumpMin is the smallest jump of the wall clock that makes newClock check whether the machine was suspended. A
// shorter suspension goes unnoticed. That is safe, because the margin between the end of a leader's lease and the
// moment when its followers may vote again is much larger than clockJumpMin.
const clockJumpMin = time.Millisecond

// goClocks returns a function that reads two clocks: awake is Go's monotonic clock, which stops while the machine is
// suspended, and wall is the wall clock.
func goClocks() func() (awake, wall time.Duration) {
	began := time.Now()
	return func() (awake, wall time.Duration) {
		now := time.Now()
		return now.Sub(began), time.Duration(now.UnixNano())
	}
}

// newClock returns a monotonic clock that includes the time for which the machine was suspended. read is the result of
// goClocks, and suspended returns the total time spent suspended.
//
// Every lease check reads this clock, and a call of suspended costs several system calls. So the clock caches the
// suspended time. The cache is refreshed when the offset between the wall clock and Go's monotonic clock changes, which
// happens after a suspension or when the wall clock is set.
func newClock(
	read func() (awake, wall time.Duration), suspended func() time.Duration,
) func() time.Duration {
	type sample struct{ suspended, wallOffset time.Duration }
	var last atomic.Pointer[sample]
	return func() time.Duration {
		awake, wall := read()
		s := last.Load()
		if s == nil || (wall-awake-s.wallOffset).Abs() >= clockJumpMin {
			s = &sample{suspended(), wall - awake}
			last.Store(s)
		}
		return awake + s.suspended
	}
}
