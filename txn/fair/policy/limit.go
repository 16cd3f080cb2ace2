package policy

import (
	"cmp"
	"slices"
)

// The sizes of windows and bursts are multiples of what the store does in one unit of time (see Store.unit), so they
// grow with the machine and with the distance between replicas.
const (
	// Busy tenants together may have the work of depthUnits in flight, but at least depthMin. With less, their commands
	// would share too few log entries and syncs.
	depthUnits, depthMin = 2.5, 112
	// A tenant gets a window only if it wants windowMargin times as much, so that equals do not limit each other.
	windowMargin = 1.25
	// A burst takes about burstUnits, of which one is the time of any write. It has room for at least burstMin.
	burstUnits, burstMin = 4, 32
	// keptShare is the part of its earlier rate that a tenant should keep while it rests. It should keep more if it
	// had no long queue, and all if its commands took no longer than a burst does. keptMax leaves it room to catch up.
	keptShare, keptMax = 0.3, 1.5
	// A tenant whose calls were shed within trialTime should keep keptShed, and its rests are divided by at least easeShed.
	// Its callers do not wait, so rests cost it calls.
	keptShed, easeShed = 0.75, 4
	// To reach that, the time from one burst to the next may shrink to cycleMin times its usual length. If all the
	// burst's work is hidden, it may grow to cycleMax times that.
	cycleMin, cycleMax = 0.7, 5
	// Commands have stalled if none has ended for stallUnits, and for at least stallMin.
	stallUnits, stallMin = 10, 0.3
)

// Mode is the way in which a tenant is limited.
type Mode int

// The modes of a Limit.
const (
	Free Mode = iota
	Window
	Bursts
)

// Limit is what a tick has decided about a tenant on this store. The zero value limits nothing.
type Limit struct {
	Mode Mode
	// Work is the size of the window, or the least size of a burst.
	Work float64
	// Share is the part that the tenant, on this store, has of what all limited tenants get in the view.
	Share float64
	// StallTime is the time after which commands in flight stop counting if none of them ends (I7).
	StallTime float64

	// A burst has the work that recent ones did in BurstTime. Rate and HiddenRate are the work per second that the tenant
	// should keep, and its hidden part. Rests are divided by Ease.
	BurstTime, Rate, HiddenRate, Ease float64

	// Slight is true for a light tenant whose rate is so low that only a slow store can make its commands pile up.
	Slight bool
	// BusyElsewhere is true if another store reports the tenant as busy.
	BusyElsewhere bool
}

// burstSize returns the work for which a burst has room, given the work and the duration of recent ones.
func (l *Limit) burstSize(work, took float64) float64 {
	if l.BurstTime == 0 || took == 0 {
		return l.Work
	}
	size := max(l.Work, l.BurstTime*work/took)
	// If a burst mostly waits, for a slow sync or its last command, shorter rests are not enough to reach Rate.
	return clamp(l.Rate*cycleMin*2*took/l.Share, size, 2*size)
}

// cycle returns the time from the beginning of a burst to that of the next. Usually, all tenants that rest are together in
// bursts for half of the time.
func (l *Limit) cycle(b burst, took float64) float64 {
	usual := 2 * took / l.Share
	cycle := usual
	if l.Rate > 0 {
		cycle = clamp(b.work/l.Rate, cycleMin*usual, usual)
	}
	if b.hidden > 0 {
		// Reads from memory take next to no time, so a full burst of them counts as one unit of time at least.
		took := max(took, l.BurstTime/burstUnits*b.work/l.Work)
		longest := 2 * took / l.Share * (1 + (cycleMax-1)*b.hidden/b.work)
		if l.HiddenRate > 0 {
			longest = min(longest, b.hidden/l.HiddenRate)
		}
		cycle = max(cycle, longest)
	}
	return took + (cycle-took)/l.Ease
}

// stallTime returns Limit.StallTime.
func (s *Store) stallTime() float64 { return max(stallMin, stallUnits*s.unit()) }

// setBursts makes the given tenants rest, and shares the time between them by weight.
func (s *Store) setBursts(now float64, resting []*member) {
	var weights float64
	for _, m := range resting {
		weights += m.Weight
	}
	kept := float64(keptShare)
	if took := ratio(s.free.running, s.free.work); took > 0 {
		kept = clamp(burstUnits*s.unit()/took, keptShare, keptMax)
	}
	for _, m := range resting {
		share, kept, ease := m.Weight/weights*m.partHere(), kept, s.guard.ease
		if now < s.shedUntil[m.Tenant] {
			kept, ease = max(kept, keptShed), max(ease, easeShed)
		}
		m.limit = Limit{Mode: Bursts, Share: share, Ease: ease,
			Work:      max(burstMin, (burstUnits-1)*s.unit()*s.free.work*share),
			BurstTime: burstUnits * s.unit(),
			Rate:      kept * s.free.work * share, HiddenRate: keptShare * s.free.hidden * share}
	}
}

// setWindows gives windows to the heavy tenants that have more in flight than their weights allow beside the other busy
// ones.
func (s *Store) setWindows(v *view) {
	var busy []*member
	var all, heavy Demand
	for _, m := range v.members {
		if m.heavy {
			heavy.add(&m.Demand, 1)
		}
	}
	// Commands that take far longer than those of the heavy tenants do not wait for them, but for something like a range
	// without a quorum. No window would help them (I3).
	stuckTime := max(s.stallTime(), stallUnits*ratio(heavy.Running, heavy.Asked))
	for _, m := range v.members {
		if stuck := !m.heavy && m.Running > stuckTime*m.Asked; m.Busy && m.Wanting >= 1 && !stuck {
			busy = append(busy, m)
			all.Weight += m.Weight
			all.add(&m.Demand, 1)
		}
	}
	if len(busy) < 2 {
		return
	}
	slices.SortStableFunc(busy, func(a, b *member) int { return cmp.Compare(a.Wanting/a.Weight, b.Wanting/b.Weight) })
	// By Little's law, the time of a command is the work in flight divided by the rate.
	timeOfOthers := func(m *member) float64 { return ratio(all.Running-m.Running, all.Done-m.Done) }
	depth := float64(depthMin)
	// If the others hardly feel the greediest tenant, the depth is more than all have in flight.
	if took := least(ratio(all.Running, all.Done), timeOfOthers(busy[len(busy)-1])); took > 0 {
		depth = max(depth, all.Running*depthUnits*s.unit()/took)
	}
	// level is the work in flight for a weight of 1. What a tenant does not use of it goes to the others.
	level, weights := depth/all.Weight, all.Weight
	for _, m := range busy[:len(busy)-1] {
		if m.Wanting > level*m.Weight {
			break
		}
		depth, weights = depth-m.Wanting, weights-m.Weight
		level = depth / weights
	}
	level = max(level, busy[0].Wanting/busy[0].Weight) // less would change no share, and only cost throughput
	var given float64
	for _, m := range busy {
		given += min(m.Wanting, level*m.Weight)
	}
	for _, m := range busy {
		window := level * m.Weight
		if !m.heavy || m.limit.Mode != Free || m.Wanting <= windowMargin*window {
			continue
		}
		m.limit = Limit{Mode: Window, Work: window * m.partHere(), Share: window / given}
		// A tenant with slower commands needs more of them in flight for the same rate.
		if slower := ratio(ratio(m.Running, m.Done), timeOfOthers(m)); slower > 0 {
			m.limit.Work *= clamp(slower, 0.5, 2)
		}
	}
}

// ratio returns a/b, or 0 if either is next to nothing.
func ratio(a, b float64) float64 {
	if a < 1e-6 || b < 1e-6 {
		return 0
	}
	return a / b
}
