package tso

import "github.com/vipkv/vipkv/proto"

// clockSkewMaxUs is the largest difference that is expected between correct clocks. After a full stop, if the reported
// clocks differ by more than this, the time stays uncertain until all members have reported.
const clockSkewMaxUs = 10 * 1000 * usPerMs

// timekeeper derives the cluster's time from the clocks that all nodes report. Callers pass mono, the monotonic clock
// in microseconds. It never reads a wall clock.
type timekeeper struct {
	clock    Clock
	calendar Clock // equal to clock, or behind it (I10)
	// leadSince is the calendar when the lead last grew. It means nothing without a lead.
	leadSince int64
	readings  readings       // collected even while the oracle is not serving
	members   []proto.NodeID // the nodes whose clocks determine the time
	// certain is true once the time has been carried over from an earlier oracle, or set from a majority of clocks.
	// Until then the time may jump, and nodes must not remember it.
	certain bool
	// compared is true if a majority had reported at the last steer. ahead is then the time minus estimate.high.
	compared bool
	ahead    int64
}

// startTime sets the time of a new oracle to self.ClusterMs, which is the time that this node remembers, or to floor if
// floor is later. floor is a time, in microseconds, that an earlier oracle had reached. members are the cluster's nodes
// as far as they are known, and lead is that oracle's lead over the calendar.
func (t *timekeeper) startTime(mono, floor, lead int64, self Reading, members []proto.NodeID) {
	t.members, t.certain = members, self.ClusterMs > 0
	t.readings.put(self, mono)
	t.clock = Clock{baseTime: max(0, floor, min(self.ClusterMs, timeMaxMs)*usPerMs), baseMono: mono}
	t.setCalendar(mono, t.clock.At(mono)-lead)
	t.steer(mono)
}

// steer adjusts the time to the readings. Callers repeat it several times a second.
func (t *timekeeper) steer(mono int64) {
	clocks, majorityReported := t.readings.estimate(t.members, mono)
	remembered, remembering := t.readings.rememberedTime(t.members, mono)
	lead := t.lead(mono)
	switch {
	case t.certain && majorityReported:
		t.clock.Aim(mono, clocks.low, clocks.high)
		t.calendar.Aim(mono, clocks.low, clocks.high)
	case t.certain:
		// Too few clocks have reported: run at the rate of the monotonic clock (I7).
		now := t.clock.At(mono)
		t.clock.Aim(mono, now, now)
		t.calendar.Aim(mono, now-lead, now-lead)
	case 2*remembering > len(t.members):
		// The time is uncertain, and a majority of the members remembers a time: continue from it.
		t.clock.Forward(mono, remembered)
		t.calendar.Forward(mono, remembered-lead)
		t.certain = true
	case majorityReported && remembering > 0:
		// Only a minority remembers a time: continue from it, but stay within the interval that the clocks allow.
		t.clock.Forward(mono, min(max(remembered, clocks.low), clocks.high))
		t.calendar.Forward(mono, min(max(remembered-lead, clocks.low), clocks.high))
		t.certain = true
	case majorityReported:
		// No member remembers a time, as after a full stop: take the time from the clocks.
		t.clock.Forward(mono, clocks.low)
		t.calendar.Forward(mono, clocks.low)
		t.certain = clocks.allReported || clocks.high-clocks.low <= clockSkewMaxUs
	}
	t.joinCalendar(mono)
	t.compared, t.ahead = majorityReported, t.clock.At(mono)-clocks.high
}

// jumpToMedian sets the time forward to the median of the clocks, at an administrator's request, and returns how far
// the time is then ahead of the median. If fewer than a majority of the members have reported recently, it changes
// nothing and ok is false. The calendar also goes back, but not behind a clock that may be the correct one.
func (t *timekeeper) jumpToMedian(mono int64) (ahead int64, ok bool) {
	e, ok := t.readings.estimate(t.members, mono)
	if !ok {
		return 0, false
	}
	t.clock.Forward(mono, e.median)
	t.setCalendar(mono, min(max(t.calendar.At(mono), e.median), e.high))
	t.certain = true
	t.steer(mono)
	return t.clock.At(mono) - e.median, true
}

// offsets implements Oracle.Offsets, in microseconds.
func (t *timekeeper) offsets(mono int64) (offsets map[proto.NodeID]int64, lag int64) {
	now := t.calendar.At(mono)
	offsets = make(map[proto.NodeID]int64, len(t.readings.byNode))
	for node, sample := range t.readings.byNode {
		offsets[node] = sample.wall + mono - now
	}
	if e, ok := t.readings.estimate(t.members, mono); ok {
		lag = min(max(now, e.low), e.high) - now
	}
	return offsets, lag
}
