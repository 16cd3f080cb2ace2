package raftstore

import (
	"time"

	"golang.org/x/sys/unix"
)

// canMeasureSuspend is true if suspendedTime can measure how long the machine was suspended. Leases are disabled
// otherwise.
const canMeasureSuspend = true

// suspendedTime returns the total time for which the machine was suspended since it booted.
func suspendedTime() time.Duration {
	return measureSuspend(func(clock int32) time.Duration {
		var t unix.Timespec
		_ = unix.ClockGettime(clock, &t) // never fails: both clocks exist since Linux 2.6.39
		return time.Duration(t.Nano())
	})
}

// measureSuspend returns CLOCK_BOOTTIME, which includes time spent suspended, minus CLOCK_MONOTONIC, which does not. If
// the process is descheduled between the readings, the result is off by the length of the pause, which could make a
// lease last too long. measureSuspend therefore retries until the readings are less than a millisecond apart.
func measureSuspend(read func(clock int32) time.Duration) time.Duration {
	for {
		before := read(unix.CLOCK_MONOTONIC)
		sinceBoot := read(unix.CLOCK_BOOTTIME)
		if awake := read(unix.CLOCK_MONOTONIC); awake-before < time.Millisecond {
			return sinceBoot - awake
		}
	}
}
