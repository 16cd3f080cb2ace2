package txn

import "github.com/vipkv/vipkv/proto/phase"

// beginTiming ends the wait of the group's timed writes for their latches. If there are any, it sets g.times.
func (g *group) beginTiming() {
	for _, w := range g.writes {
		if w.c.times != nil {
			w.c.times.Stop(phase.Latch, w.queuedAt)
			if g.times == nil {
				g.times = phase.NewNow()
			}
		}
	}
}

// lap adds the time since the previous lap to a phase of the group.
func (g *group) lap(p phase.Phase) { g.lapAt = g.times.Stop(p, g.lapAt) }

// endTiming adds the group's phases to each timed write, because each has waited for all of them.
func (g *group) endTiming() {
	if g.times == nil {
		return
	}
	ns := g.times.Nanos()
	for _, w := range g.writes {
		w.c.times.Add(ns[:])
	}
}
