package shed

import "math"

const (
	// The limit starts at limitFirst, and returns to at least that on a calm node.
	limitMin, limitFirst, limitMax = 16, 256, 4096
	// Calls may take longTime more than on a calm node, or shortTime while the node is short of CPU. The shorter time
	// never takes the limit below batchMin, because fewer calls would share too few log entries, syncs and messages.
	shortTime, longTime, batchMin = 0.15, 0.4, 128
	// shortOfCPU is the mean wait of goroutines for a processor from which a node is short of CPU.
	shortOfCPU = 0.001
	// stallMin is the least time after which a running call stops counting.
	stallMin = 0.5
	// calmTime is how long a node counts as busy after a call has found no room.
	calmTime = 1.0
)

// latency has the recent times of the served calls of one kind, reads or writes.
type latency struct {
	// The sums fade by half with each tick. crowd sums up how many calls were running when each one started.
	calls, took, crowd float64
	// base is the time of a call on a calm node, and 0 if that is not known. fastest is the candidate of this tick.
	base, fastest float64
}

// mean returns the mean time of a call, or 0 if none has ended lately.
func (k *latency) mean() float64 {
	if k.calls < 0.1 {
		return 0
	}
	return k.took / k.calls
}

// limit finds the number of calls that may run at a time. By Little's law, a saturated node's latency grows in proportion
// to that number. So each call shows which number would have given the allowed latency.
type limit struct {
	value     float64
	kinds     [kinds]latency
	busyUntil float64 // see calmTime
	// stallTime is the time after which a running call stops counting (I4). It is far more than calls take.
	stallTime float64
}

func newLimit() limit { return limit{value: limitFirst, stallTime: stallMin} }

// observe adds a call that was served.
func (l *limit) observe(c *Call, took float64) {
	k := &l.kinds[c.kind()]
	took = min(max(took, 1e-6), 2*l.stallTime)
	k.calls, k.took, k.crowd = k.calls+1, k.took+took, k.crowd+float64(c.crowd)
	if c.crowd <= limitMin && (k.fastest == 0 || took < k.fastest) {
		k.fastest = took
	}
}

// tick adjusts the limit. The given number of ticks have passed since the last call.
func (l *limit) tick(now, ticks, runQueueDelay float64) {
	wanted, crowded := math.Inf(1), false
	allTook := l.kinds[0].took + l.kinds[1].took
	l.stallTime = stallMin
	for i := range l.kinds {
		k := &l.kinds[i]
		k.learnBase()
		took := k.mean()
		if took == 0 || k.took < allTook/4 { // calls of this kind hardly occupy the node
			continue
		}
		l.stallTime = max(l.stallTime, 3*took)
		crowd := k.crowd / k.calls
		fits := crowd * (longTime + 2*k.base) / took // I5
		if runQueueDelay >= shortOfCPU {
			fits = min(fits, max(batchMin, crowd*(shortTime+2*k.base)/took))
		}
		wanted, crowded = min(wanted, fits), crowded || crowd > max(fits, limitMin)
	}
	switch calm := now >= l.busyUntil && !crowded; {
	case calm && math.IsInf(wanted, 1):
		l.value = limitFirst
	case calm:
		l.approach(max(wanted, limitFirst))
	case !math.IsInf(wanted, 1):
		l.approach(wanted)
	}
	fade := math.Exp2(-ticks)
	for i := range l.kinds {
		k := &l.kinds[i]
		k.calls, k.took, k.crowd = k.calls*fade, k.took*fade, k.crowd*fade
	}
}

// approach moves the limit towards a value. One tick lowers it by a quarter at most, or doubles it.
func (l *limit) approach(wanted float64) {
	step := min(max(wanted, l.value/2), 3*l.value) - l.value
	l.value = min(max(l.value+step/2, limitMin), limitMax)
}

// learnBase ends a tick. The base falls at once and rises slowly, because the first calls of a burst find a calm node and
// are slow all the same.
func (k *latency) learnBase() {
	switch {
	case k.fastest == 0:
	case k.fastest < k.base:
		k.base = k.fastest
	default:
		k.base += (k.fastest - k.base) / 4
	}
	k.fastest = 0
}
