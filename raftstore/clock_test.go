package raftstore

import (
	"testing"
	"time"
)

// The clock must count each sleep of the machine, and must not follow a wall clock that is set.
func TestClockCountsSleepOnly(t *testing.T) {
	var awake, wall, slept time.Duration
	asked := 0
	now := newClock(func() (time.Duration, time.Duration) { return awake, wall },
		func() time.Duration { asked++; return slept })
	for _, step := range []struct {
		name            string
		run, sleep, set time.Duration
		asks            int
	}{
		{"start", 0, 0, 0, 1},
		{"run", time.Hour, 0, 0, 0},
		{"sleep", time.Second, time.Minute, 0, 1},
		{"run after the sleep", time.Second, 0, 0, 0},
		{"set the wall clock back", time.Second, 0, -time.Hour, 1},
		{"sleep as long as the clock was set back", time.Second, time.Hour, 0, 1},
		{"short sleep", 0, clockJumpMin, 0, 1},
	} {
		awake, slept = awake+step.run, slept+step.sleep
		wall += step.run + step.sleep + step.set
		before := asked
		if got := now(); got != awake+slept {
			t.Errorf("%s: the clock shows %v, want %v", step.name, got, awake+slept)
		}
		if asked-before != step.asks {
			t.Errorf("%s: the clock asked %d times for the time asleep, want %d", step.name, asked-before, step.asks)
		}
	}
}
