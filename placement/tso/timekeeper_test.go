package tso

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
)

// After a full stop, one member that claimed to remember a time 100 years ahead moved the cluster there for good.
func TestOneMemoryDoesNotMoveTheTime(t *testing.T) {
	const now, century = 1_800_000_000_000, 100 * 365 * 24 * 3600 * 1000
	for _, claim := range []int64{now + century, now - century} {
		k := timekeeper{readings: newReadings(10_000_000)}
		members := []proto.NodeID{1, 2, 3, 4, 5}
		for _, n := range members {
			r := Reading{Node: n, WallMs: now}
			if n == 2 {
				r.ClusterMs = claim
			}
			k.readings.put(r, 0)
		}
		k.startTime(0, (now-1000)*usPerMs, 0, Reading{Node: 1, WallMs: now}, members)
		if got := k.clock.At(0) / usPerMs; got != now || !k.certain {
			t.Errorf("claim %d: the time is %d, certain %v; the clocks say %d", claim, got, k.certain, int64(now))
		}
	}
}

// Two of five clocks are ahead, and a node with a correct clock was declared lost. After a full stop, the two must not
// outvote the one correct clock that has reported so far.
func TestHalfOfTheClocksCannotSetTheTimeForward(t *testing.T) {
	const trueMs = 1_000_000
	k := timekeeper{readings: newReadings(clockSkewMaxUs)}
	k.readings.put(Reading{Node: 2, WallMs: 5 * trueMs}, 0)
	k.readings.put(Reading{Node: 3, WallMs: 9 * trueMs}, 0)
	k.startTime(0, 0, 0, Reading{Node: 4, WallMs: trueMs}, []proto.NodeID{2, 3, 4, 5})
	if got := k.clock.At(0) / usPerMs; got != trueMs {
		t.Errorf("the time is %d, want %d", got, trueMs)
	}
}

func TestOwnRememberedTimeIsCapped(t *testing.T) {
	k := timekeeper{readings: newReadings(10 * usPerSecond)}
	k.startTime(0, 0, 0, Reading{Node: 1, ClusterMs: 8 * timeMaxMs}, nil)
	if got := k.clock.At(0) / usPerMs; got != timeMaxMs {
		t.Errorf("the time starts at %d ms, want %d", got, int64(timeMaxMs))
	}
}
