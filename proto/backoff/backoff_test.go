package backoff

import (
	"math"
	"testing"
	"time"
)

func TestPausesDoubleUpToTheLimitAndVary(t *testing.T) {
	for earlier, want := range map[int]time.Duration{0: 10, 1: 20, 3: 80, 4: 100, 62: 100, math.MaxInt: 100} {
		p, least, most := Policy{Min: 10, Max: 100}, time.Hour, time.Duration(0)
		for range 5000 {
			pause := p.Pause(earlier)
			least, most = min(least, pause), max(most, pause)
		}
		p.Jitter = func(time.Duration) time.Duration { return 3 }
		if given := p.Pause(earlier); least != want/2 || most != want || given != want/2+3 {
			t.Errorf("after %d pauses: from %d to %d, and %d with a given jitter", earlier, least, most, given)
		}
	}
}
