package placement

import (
	"slices"

	"github.com/vipkv/vipkv/proto/event"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file finds the nodes that are live, but starved of CPU (ADR 0011).

const (
	// A slow node waits at least slowDelayUs for a CPU, and slowFactor times as long as the median node.
	slowDelayUs, slowFactor = 20_000, 4
	// A node may be fast only while it leads nothing. So it counts as slow for a while longer, and each relapse within
	// slowHoldMaxMs doubles that time.
	slowHoldMinMs, slowHoldMaxMs = 60_000, 16 * 60_000
)

// slowness is what the driver knows about a member's pace.
type slowness struct {
	pace            *internalpb.Pace // nil while the node starts, or if its binary does not measure it
	slow            bool
	holdMs, untilMs int64
}

// hold makes the member count as slow from now on.
func (s *slowness) hold(now int64) {
	switch {
	case s.holdMs == 0 || now-s.untilMs > slowHoldMaxMs:
		s.holdMs = slowHoldMinMs
	case now >= s.untilMs:
		s.holdMs = min(2*s.holdMs, slowHoldMaxMs)
	}
	s.untilMs = now + s.holdMs
}

// slowAmong compares each member of a pool with the median one. Fewer than half of them count as slow, and none does if
// the median member is about as slow. A member that uses half of the median member's CPUs is busy rather than starved:
// its leaders would make the next node just as slow.
func slowAmong(measured []*member, now int64) []*member {
	var delays []int64
	var cpus []float64
	for _, m := range measured {
		delays, cpus = append(delays, m.pace.DelayUs), append(cpus, m.pace.Cpus)
	}
	slices.Sort(delays)
	slices.Sort(cpus)
	var slow, held []*member
	median := len(measured) / 2
	for _, m := range measured {
		if m.pace.DelayUs >= max(slowDelayUs, slowFactor*delays[median]) && m.pace.CpusUsed < cpus[median]/2 {
			m.hold(now)
			slow = append(slow, m)
		} else if now < m.untilMs && delays[median] < slowDelayUs {
			held = append(held, m)
		}
	}
	if 2*(len(slow)+len(held)) < len(measured) {
		slow = append(slow, held...)
	}
	return slow
}

// findSlowNodes renews the members' verdicts. Pools may have machines of different sizes, so it compares within each.
func (d *Driver) findSlowNodes(a *activation, now int64) {
	pools := map[string][]*member{}
	for _, m := range a.members {
		if m.runs() && m.pace != nil {
			pool := a.policies.poolOf(m.rec.GetNode().GetLocality())
			pools[pool] = append(pools[pool], m)
		} else if m.awaited {
			return // a new driver keeps the verdicts of its predecessor until it can compare
		}
	}
	var slow []*member
	for _, pool := range pools {
		slow = append(slow, slowAmong(pool, now)...)
	}
	for _, m := range a.members {
		if m.slow == slices.Contains(slow, m) {
			continue
		}
		m.slow, a.needsPlan = !m.slow, true
		if m.slow {
			d.cfg.Events.Emit(event.Event{Kind: event.Node, Node: m.node(), Severity: event.Warning},
				"slow: it waits %d ms for a CPU, so its leaders move away", m.pace.DelayUs/1000)
		} else if m.runs() {
			d.cfg.Events.Emit(event.Event{Kind: event.Node, Node: m.node()}, "no longer counts as slow")
		}
	}
}
