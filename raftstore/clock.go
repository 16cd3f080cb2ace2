package raftstore

import (
	"sync/atomic"
	"time"
)

// clockStep is the smallest jump of the wall clock after which the clock from newClock calls slept again. A shorter
// sleep of the machine goes unnoticed. That is safe, because a follower's promise outlasts its leader's lease by far
// more than clockStep.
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

// newClock returns a clock that never jumps and keeps running while the machine sleeps. read is a result of goClocks,
// and slept returns the total time for which the machine has slept.
//
// Each read of a range asks for the time, and slept needs several system calls. So the clock keeps the result of slept
// until the wall clock has jumped against the monotonic one: it jumps when the machine has slept, and when the wall
// clock is set.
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
