package shed

import (
	"cmp"
	"math"
)

const (
	// The limit starts at limitFirst, and returns to at least that on a calm node.
	limitMin, limitFirst, limitMax = 16, 256, 4096
	// Calls may take longTime more than on a calm node, or shortTime while the node is short of CPU. The shorter time
	// never takes the limit below batchMin, because fewer calls would share too few log entries, syncs and messages.
	shortTime, longTime, batchMin = 0.15, 0.4, 128
	// shortOfCPU is the mean wait of goroutines for a processor from which a node is short of CPU.
	shortOfCPU = 0.0005
	// stallMin is the least time after which a running call stops counting.
	stallMin = 0.5
	// calmTime is how long a node counts as busy after a call has found no room.
	calmTime = 1.0
	// baseTime is the time after which latency.base may rise.
	baseTime = 3.0
)

// latency has the recent times of the served calls of one kind, reads or writes.
type latency struct {
	// The sums fade (limit.memory). crowd sums up how many places were taken when each one started.
	calls, took, crowd float64
	// base is the time of the fastest call lately, or 0 before the first. fastest is that of the current span of baseTime,
	// and wasCalm is true if a call of that span has started among few others.
	base, fastest float64
	wasCalm       bool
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
	rising    bool    // the last tick has found room for half as many calls more
	gated     bool    // see Node.SetGate
	onTrial   bool    // likewise
	learnedAt float64 // see baseTime
	// runQueueDelay is a moving average. One tick says little, least of all where a CPU quota stops the process now and then.
	runQueueDelay float64
	// stallTime is the time after which a running call stops counting (I4). It is far more than calls take.
	stallTime float64
	memory    float64 // the ticks in which the sums of a latency fade by half
	bases     float64 // how many times latency.base is added to shortTime
}

// observe adds a call that has ended.
func (l *limit) observe(c *Call, took float64) {
	k := &l.kinds[c.kind()]
	took = min(max(took, 1e-6), 2*l.stallTime)
	k.calls, k.took, k.crowd = k.calls+1, k.took+took, k.crowd+float64(c.crowd)
	k.base, k.fastest = min(cmp.Or(k.base, took), took), min(cmp.Or(k.fastest, took), took)
	k.wasCalm = k.wasCalm || c.crowd-c.places() < overdraft*limitMin
}

// tick adjusts the limit. The given number of ticks have passed since the last call.
func (l *limit) tick(now, ticks, runQueueDelay float64) {
	wanted, crowded := math.Inf(1), false
	allTook := l.kinds[0].took + l.kinds[1].took
	l.stallTime = stallMin
	l.runQueueDelay += (min(runQueueDelay, 8*shortOfCPU) - l.runQueueDelay) * (1 - math.Exp2(-ticks/3))
	for i := range l.kinds {
		k := &l.kinds[i]
		took := k.mean()
		if took == 0 || k.took < allTook/4 { // calls of this kind hardly occupy the node
			continue
		}
		l.stallTime = max(l.stallTime, 3*took)
		crowd := k.crowd / k.calls
		fits := crowd * (longTime + k.base) / took // I5
		if l.runQueueDelay >= shortOfCPU && !l.onTrial || l.gated {
			fits = min(fits, max(batchMin, crowd*(shortTime+l.bases*k.base)/took))
		}
		wanted, crowded = min(wanted, fits), crowded || crowd > max(fits, limitMin)
	}
	l.rising = wanted > 1.5*l.value && !math.IsInf(wanted, 1) && l.value < limitMax
	switch calm := now >= l.busyUntil && !crowded; {
	case calm && math.IsInf(wanted, 1):
		l.value = limitFirst
	case calm:
		l.approach(max(wanted, limitFirst))
	case !math.IsInf(wanted, 1):
		l.approach(wanted)
	}
	fade, learns := math.Exp2(-ticks/l.memory), now >= l.learnedAt+baseTime
	for i := range l.kinds {
		k := &l.kinds[i]
		if k.calls, k.took, k.crowd = k.calls*fade, k.took*fade, k.crowd*fade; learns {
			k.learnBase()
			l.learnedAt = now
		}
	}
}

// approach moves the limit towards a value. One tick lowers it by a quarter at most, or doubles it. Below batchMin it falls
// slowly, because a pause of the node is more likely than calls that are so heavy.
func (l *limit) approach(wanted float64) {
	step := min(max(wanted, l.value/2), 3*l.value) - l.value
	if step < 0 && l.value+step/2 < batchMin {
		step = min(2*(batchMin-l.value), step/4)
	}
	l.value = min(max(l.value+step/2, limitMin), limitMax)
}

// learnBase ends a span of baseTime. Only a span in which the node was calm at times can raise the base. Otherwise a longer
// queue would allow a longer queue.
func (k *latency) learnBase() {
	if k.wasCalm {
		k.base = k.fastest
	}
	k.fastest, k.wasCalm = 0, false
}
