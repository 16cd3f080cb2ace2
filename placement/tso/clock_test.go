package tso

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
)

const (
	usPerSecond = 1_000_000
	usPerHour   = 3600 * usPerSecond
	usPerYear   = 365 * 24 * usPerHour
)

func TestClockNeverGoesBackAndKeepsItsRate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := Clock{baseTime: 1000 * usPerYear}
		mono, last := int64(0), c.baseTime
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			elapsed := rapid.SampledFrom([]int64{0, 1, 7, 9, 10, 999, 1000, 50_000, usPerHour}).Draw(t, "elapsed")
			mono += elapsed
			now := c.At(mono)
			gained := now - last
			if gained < elapsed-elapsed/10-1 || gained > elapsed+elapsed/10+1 {
				t.Fatalf("in %d us the time gained %d", elapsed, gained)
			}
			last = now
			if rapid.Bool().Draw(t, "aim") {
				low := now + rapid.Int64Range(-usPerYear, usPerYear).Draw(t, "low")
				c.Aim(mono, low, low+rapid.Int64Range(0, usPerHour).Draw(t, "width"))
			}
			if again := c.At(mono); again != now {
				t.Fatalf("Aim moved the time by %d us", again-now)
			}
		}
	})
}

// However often Aim is called, the time reaches the target, at a tenth of the elapsed time.
func TestClockComesToItsTarget(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		gap := rapid.Int64Range(-usPerSecond, usPerSecond).Draw(t, "gap")
		every := rapid.SampledFrom([]int64{3, 11, 1000, 50_000}).Draw(t, "every")
		c := Clock{baseTime: usPerYear}
		mono, target := int64(0), usPerYear+gap // the target advances like the monotonic clock
		steps := min(12*max(gap, -gap)/every, 100_000)
		for range steps {
			c.Aim(mono, target+mono, target+mono)
			mono += every
		}
		want := max(0, max(gap, -gap)-mono/slewDivisor)
		if off := c.At(mono) - (target + mono); max(off, -off) > want+slewDivisor {
			t.Fatalf("%d us off after %d, want %d", off, mono, want)
		}
	})
}

// members are nodes 1 to n. The first wrong ones have clocks that show random times.
type members struct {
	ids   []proto.NodeID
	wrong int
	off   []int64 // the errors of the correct clocks, at most a second
}

func drawMembers(t *rapid.T) *members {
	m := &members{}
	n := rapid.SampledFrom([]int{1, 2, 3, 3, 4, 5, 5, 7}).Draw(t, "members")
	m.wrong = rapid.IntRange(0, (n-1)/2).Draw(t, "wrong")
	for i := range n {
		m.ids = append(m.ids, proto.NodeID(i+1))
		m.off = append(m.off, rapid.Int64Range(-usPerSecond, usPerSecond).Draw(t, "off"))
	}
	return m
}

// report makes some members, or all, report their clocks at the true time.
func (m *members) report(t *rapid.T, k *timekeeper, mono, truth int64, all bool) {
	for i, id := range m.ids {
		wall := truth + m.off[i]
		if i < m.wrong {
			wall = truth + rapid.Int64Range(-20*usPerYear, 20*usPerYear).Draw(t, "wrong clock")
		}
		if all || rapid.Bool().Draw(t, "heard") {
			k.readings.put(Reading{Node: id, WallMs: wall / usPerMs}, mono)
		}
	}
}

// rightHull returns the smallest and the greatest error of the correct clocks.
func (m *members) rightHull() (low, high int64) {
	low, high = m.off[m.wrong], m.off[m.wrong]
	for _, off := range m.off[m.wrong:] {
		low, high = min(low, off), max(high, off)
	}
	return low - usPerMs, high + usPerMs // readings are whole milliseconds
}

const era = 50 * usPerYear

// The time stays within the span of the correct clocks, for any clocks of a minority and any silent members.
func TestWrongClocksDoNotMoveTheTime(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawMembers(t)
		low, high := m.rightHull()
		k := timekeeper{readings: newReadings(10 * usPerSecond)}
		start := rapid.Int64Range(low, high).Draw(t, "start")
		k.startTime(0, 0, 0, Reading{Node: m.ids[len(m.ids)-1], ClusterMs: (era + start) / usPerMs}, m.ids)
		mono := int64(0)
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			mono += rapid.Int64Range(0, 60*usPerSecond).Draw(t, "elapsed")
			m.report(t, &k, mono, era+mono, false)
			k.steer(mono)
			if off := k.clock.At(mono) - (era + mono); off < low-usPerMs || off > high {
				t.Fatalf("the time is %d us off, the right clocks %d to %d", off, low, high)
			}
		}
	})
}

// After a full stop the time jumps forward once it is certain, never beyond the correct clocks. It has reached them
// when all members have reported.
func TestFullStopEndsAtTheRightClocks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawMembers(t)
		low, high := m.rightHull()
		k := timekeeper{readings: newReadings(10 * usPerSecond)}
		k.startTime(0, era-usPerYear, 0, Reading{}, m.ids)
		mono := int64(0)
		for range rapid.IntRange(0, 20).Draw(t, "steps") {
			mono += 100 * usPerMs
			m.report(t, &k, mono, era+mono, false)
			k.steer(mono)
			if off := k.clock.At(mono) - (era + mono); off > high {
				t.Fatalf("the time is %d us off, the right clocks up to %d", off, high)
			}
		}
		m.report(t, &k, mono, era+mono, true)
		k.steer(mono)
		if off := k.clock.At(mono) - (era + mono); !k.certain || off < low-20*usPerSecond || off > high {
			t.Fatalf("certain %v, %d us off, the right clocks %d to %d", k.certain, off, low, high)
		}
	})
}

// stopped3 is the timekeeper of one of three nodes after a full stop of a day.
func stopped3() *timekeeper {
	k := &timekeeper{readings: newReadings(10 * usPerSecond)}
	k.startTime(0, era, 0, Reading{Node: 1, WallMs: (era + 24*usPerHour) / usPerMs}, []proto.NodeID{1, 2, 3})
	return k
}

func TestTimeAfterAFullStop(t *testing.T) {
	day, ms := int64(24*usPerHour), int64(usPerMs)
	for _, c := range []struct {
		what    string
		others  []Reading
		want    int64 // after the begin of the era
		certain bool
	}{
		{"one clock of three", nil, 0, false},
		{"two clocks: the earlier", []Reading{{Node: 2, WallMs: (era + day + 5000*ms) / ms}}, day, true},
		{"two clocks, one an hour ahead", []Reading{{Node: 2, WallMs: (era + day + usPerHour) / ms}}, day, false},
		{"three clocks, one from 1970", []Reading{{Node: 2, WallMs: 1}, {Node: 3, WallMs: (era + 2*day) / ms}}, day, true},
		{"a node that is not a member", []Reading{{Node: 9, WallMs: (era + 2*day) / ms}}, 0, false},
		{"one that knows the time", []Reading{{Node: 2, WallMs: 1, ClusterMs: (era + 7*ms) / ms}}, 7 * ms, true},
	} {
		k := stopped3()
		for _, r := range c.others {
			k.readings.put(r, 0)
		}
		k.steer(0)
		if got := k.clock.At(0) - era; got != c.want || k.certain != c.certain {
			t.Errorf("%s: %d us later, certain %v; want %d, %v", c.what, got, k.certain, c.want, c.certain)
		}
	}
}
