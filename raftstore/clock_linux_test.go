package raftstore

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A process that is stopped between two readings of the clocks must not take that time for a sleep of the machine.
func TestStoppedProcessIsNoSleep(t *testing.T) {
	const sleep, stop = time.Hour, 10 * time.Second
	for stopped := range 4 { // the number of readings before the process is stopped
		now, readings := time.Minute, 0
		got := measureSuspend(func(clock int32) time.Duration {
			if readings == stopped {
				now += stop
			}
			readings++
			now += time.Microsecond
			if clock == unix.CLOCK_BOOTTIME {
				return now + sleep
			}
			return now
		})
		if got > sleep || got < sleep-time.Millisecond {
			t.Errorf("stopped after %d readings: the machine has slept for %v, not %v", stopped, got, sleep)
		}
	}
}
