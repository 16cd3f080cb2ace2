package sim

import (
	"math/rand/v2"
	"time"
)

// epochMS is the true time, in milliseconds since 1970, at which a run begins: 2026-01-01.
const epochMS = int64(1_767_225_600_000)

// clock is the wall clock of a machine. It runs at its own rate, and jumps change its offset from the true time. The
// rate also sets the speed of the machine's ticks. Jumps do not affect ticks, since ticks come from a monotonic clock.
type clock struct {
	k           *kernel
	rate        float64 // seconds counted per true second
	rateSince   int64   // virtual time of the last change of rate
	offset      int64   // difference from the true time at rateSince, in ns
	stoppedAtMs int64   // the time at which a store's clock stopped, in ms since 1970; 0 if running
	faulty      bool    // the clock may show any time; true for a minority of the stores
}

// newClock returns a clock that shows the true time.
func newClock(k *kernel) clock { return clock{k: k, rate: 1} }

// wall is the time on this clock, in nanoseconds since 1970.
func (c *clock) wall() int64 {
	return epochMS*ms + c.rateSince + int64(float64(c.k.now-c.rateSince)*c.rate) + c.offset
}

// wallMs returns the store's wall clock in milliseconds since 1970. The cluster's only source of time is the majority
// of its clocks, so wallMs limits the error of clocks that are not marked faulty to clockErrorMaxMS. Until the initial
// stores have joined, it limits the error of all clocks.
func (s *store) wallMs() int64 {
	trueMs := wallTime(s.c.k.now).UnixMilli()
	switch wall := s.clock.wall() / ms; {
	case !s.clock.faulty || !s.c.formed:
		return min(max(wall, trueMs-clockErrorMaxMS), trueMs+clockErrorMaxMS)
	case s.clock.stoppedAtMs != 0:
		return s.clock.stoppedAtMs
	default:
		return max(1, wall)
	}
}

// clockErrorMaxMS is the largest error, in either direction, of a clock that is not marked faulty. Two such clocks
// differ by at most eight minutes, which is less than the ten minutes for which a request id is valid.
const clockErrorMaxMS = 4 * 60 * 1000

// setRate changes the rate from now on, without a jump.
func (c *clock) setRate(rate float64) {
	c.offset += int64(float64(c.k.now-c.rateSince)*c.rate) - (c.k.now - c.rateSince)
	c.rateSince, c.rate = c.k.now, rate
}

// randomize sets the clock to the true time or up to 50 years away from it, and gives it a new rate, which may be 0.
// Only clients' clocks are randomized, to show that the production code does not rely on them.
func (c *clock) randomize(r *rand.Rand) {
	limit := oneOf[int64](r, 0, 2*60*sec, 3600*sec, 50*365*24*3600*sec)
	c.setRate(oneOf(r, 0, 0.5, 0.99, 1, 1, 2))
	c.jump(epochMS*ms + c.k.now - c.wall() + between(r, -limit, limit+1))
}

// jump moves the clock by d ns at once, as an administrator or a bad time service does.
func (c *clock) jump(d int64) { c.offset += d }

// leaseClock returns the monotonic clock of a new process. The clock begins at 0 and runs up to 10% slower or faster
// than the true time. That is close to the largest drift that leases tolerate.
func (s *store) leaseClock() func() time.Duration {
	began, percent := s.c.k.now, oneOf[int64](s.r, 90, 100, 110)
	return func() time.Duration { return time.Duration((s.c.k.now - began) * percent / 100) }
}

// tickRateMax is the largest factor by which a fast clock speeds up ticks.
const tickRateMax = 1.5

// tickRateMin is the lowest rate at which a store ticks. Overlapping faults that slow a clock multiply their factors,
// so the rate can be close to 0. Without this limit, the next tick could be scheduled for hours after the faults have
// ended.
const tickRateMin = 0.02

// trueInterval converts a tick interval on this clock to true time, with the rate kept within the two limits above.
func (c *clock) trueInterval(d int64) int64 {
	return int64(float64(d) / max(tickRateMin, min(c.rate, tickRateMax)))
}
