package tso

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
)

const (
	usPerMs = 1000
	// timeMaxMs caps the times that nodes report. It lies in the year 2527, safely below the latest time that a
	// timestamp can represent, which is in the year 3084.
	timeMaxMs = 1 << 44
)

// Reading is a node's report of its clocks.
type Reading struct {
	Node proto.NodeID
	// WallMs is the node's wall clock in milliseconds since 1970. 0 means unknown; the reading is then ignored.
	WallMs int64
	// ClusterMs is the cluster's time as the node remembers it: the time in an earlier response of an oracle, plus the
	// time that has elapsed since. It is 0 if the node remembers no time.
	ClusterMs int64
}

// clockSample is a reading, stored as offsets from the receiving node's monotonic clock, in microseconds. Adding the
// current monotonic time to an offset gives the current value of the reported clock.
type clockSample struct {
	receivedAt int64 // when it arrived, by the monotonic clock
	wall       int64 // the node's wall clock minus the monotonic clock
	cluster    int64 // the cluster's time that the node remembers, minus the monotonic clock
	hasCluster bool  // the node remembers a cluster time
}

// readings are the newest readings of all nodes that reported recently.
type readings struct {
	ttlUs  int64 // how long a reading remains valid
	byNode map[proto.NodeID]clockSample
}

func newReadings(ttlUs int64) readings {
	return readings{ttlUs: ttlUs, byNode: map[proto.NodeID]clockSample{}}
}

func (r *readings) expired(s clockSample, mono int64) bool { return mono-s.receivedAt > r.ttlUs }

// put stores a reading that arrived at the monotonic time mono, and deletes expired ones.
func (r *readings) put(reading Reading, mono int64) {
	for node, sample := range r.byNode {
		if r.expired(sample, mono) {
			delete(r.byNode, node)
		}
	}
	if reading.WallMs <= 0 {
		return
	}
	sample := clockSample{receivedAt: mono, wall: min(reading.WallMs, timeMaxMs)*usPerMs - mono}
	if reading.ClusterMs > 0 {
		sample.cluster = min(reading.ClusterMs, timeMaxMs)*usPerMs - mono
		sample.hasCluster = true
	}
	r.byNode[reading.Node] = sample
}

// rememberedTime returns the median of the times that members remember from an oracle, and how many members remember
// one. For an even count it takes the earlier of the two middle times.
func (r *readings) rememberedTime(members []proto.NodeID, mono int64) (time int64, count int) {
	var times []int64
	for _, node := range members {
		if sample, ok := r.byNode[node]; ok && sample.hasCluster && !r.expired(sample, mono) {
			times = append(times, sample.cluster+mono)
		}
	}
	if len(times) == 0 {
		return 0, 0
	}
	slices.Sort(times)
	return times[(len(times)-1)/2], len(times)
}

// estimate is the time according to the members' wall clocks, in microseconds since 1970.
type estimate struct {
	// [low, high] is the interval in which the cluster's time should lie. If only a minority of the clocks is wrong, at
	// least one correct clock is at or after low, and at least one is at or before high. So moving the time up to low,
	// or down to high, never takes it beyond the correct clocks (I7).
	low, high int64
	// median is the median of the reported clocks. For an even count it is the earlier of the two middle ones.
	median int64
	// allReported is true when every member reported its clock.
	allReported bool
}

// estimate computes the time from the members' clocks. ok is false unless a majority of the members reported recently.
func (r *readings) estimate(members []proto.NodeID, mono int64) (e estimate, ok bool) {
	var clocks []int64
	for _, node := range members {
		if sample, ok := r.byNode[node]; ok && !r.expired(sample, mono) {
			clocks = append(clocks, sample.wall+mono)
		}
	}
	n, wrongMax := len(clocks), (len(members)-1)/2
	if n <= len(members)/2 {
		return estimate{}, false
	}
	slices.Sort(clocks)
	middle := (n - 1) / 2
	// Up to wrongMax clocks may be wrong, so high ignores the wrongMax earliest clocks. low is more cautious, because
	// the time may jump forward to low and a jump cannot be undone. low ignores the aheadMax latest clocks, which may
	// be half of the members rather than a minority. Half of the clocks can be wrong after a member with a correct
	// clock is removed: two wrong clocks out of five become two out of four.
	aheadMax := len(members) / 2
	// The min and max keep the median inside the interval: low is never above it, and high never below it.
	return estimate{
		low: clocks[min(middle, n-aheadMax-1)], high: clocks[max(n/2, wrongMax)],
		median: clocks[middle], allReported: n == len(members),
	}, true
}
