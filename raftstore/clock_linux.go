package raftstore

import (
	"time"

	"golang.org/x/sys/unix"
)

// countsSleep is true if the function slept can tell how long the machine has slept. Leases need that.
const countsSleep = true

// slept returns how long the machine has slept since its boot.
func slept() time.Duration {
	return sleptBy(func(clock int32) time.Duration {
		var t unix.Timespec
		_ = unix.ClockGettime(clock, &t) // never fails: both clocks exist since Linux 2.6.39
		return time.Duration(t.Nano())
	})
}

// sleptBy subtracts the clock that stands still while the machine sleeps from the one that does not. The process may be
// stopped between two readings, for any time. That time must not count as sleep: a lease would begin in the future. So
// sleptBy reads again until its readings lie within a millisecond.
func sleptBy(read func(clock int32) time.Duration) time.Duration {
	for {
		before := read(unix.CLOCK_MONOTONIC)
		all := read(unix.CLOCK_BOOTTIME)
		if awake := read(unix.CLOCK_MONOTONIC); awake-before < time.Millisecond {
			return all - awake
		}
	}
}
