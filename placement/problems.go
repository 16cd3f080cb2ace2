package placement

import (
	"fmt"
	"time"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// problems returns the problems of the nodes, the cluster's time, the policies and the given ranges, with their ages.
// It adds the ranges to counts.
func (a *activation) problems(
	cfg *Config, now int64, clocks *clocks, ranges []*schedule.Range, counts *schedule.Health,
) (all []*vipkvpb.Problem) {
	for _, m := range a.members {
		if m.rec.GetRemoved() {
			continue
		}
		describe := func(kind problem.Kind, text string) *vipkvpb.Problem {
			return problem.New(kind, uint64(m.node()),
				fmt.Sprintf("node %d (%s) %s", m.node(), m.rec.GetNode().GetPeerAddress(), text))
		}
		if kind, text := m.problem(now); text != "" {
			p := describe(kind, text)
			if m.state != schedule.Live {
				p.AgeMs = max(0, now-m.lastHeartbeatMs)
			}
			all = append(all, p)
		}
		if text := clocks.problemOf(m.node()); text != "" {
			all = append(all, describe(problem.NodeClock, text))
		}
	}
	if text := clocks.problem(); text != "" && !clocks.uncertain && clocks.lagMs > 0 {
		all = append(all, problem.New(problem.TimeBehind, 0, text))
	} else if text != "" {
		all = append(all, problem.New(problem.TimeUnsure, 0, text))
	}
	all = append(append(all, a.policyProblems(cfg)...), a.rangeProblems(ranges, counts)...)
	a.problemAges.Stamp(now, all)
	return all
}

// problem describes a member's problem as the rest of a sentence that begins with the node's name. The text is "" if
// the member has no problem.
func (m *member) problem(now int64) (kind problem.Kind, text string) {
	silentSeconds := max(0, now-m.lastHeartbeatMs) / 1000
	switch {
	case m.state == schedule.Live && m.slowDisk:
		return problem.NodeSlowDisk, "leads no ranges for now: writes to its disk hung"
	case m.state == schedule.Live && m.lowDisk:
		return problem.NodeFullDisk, fmt.Sprintf("takes no new data: %d MiB of its disk are free, "+
			"%d MiB are needed", m.available>>20, m.reserve>>20)
	case m.state == schedule.Live && m.wantsDrain:
		return problem.NodeStopping, "is stopping"
	case m.state == schedule.Live && m.rec.GetDrained():
		return problem.NodeDrained, fmt.Sprintf("is drained: it leads no ranges until vipkv node undrain %d", m.node())
	case m.state == schedule.Live && m.slow:
		return problem.NodeSlow, "is slow: it was starved of CPU, and leads no ranges for now"
	case m.state == schedule.Live:
		return "", ""
	case m.awaited:
		return problem.NodeAwaited, "has not reported to the placement driver yet"
	}
	text = fmt.Sprintf("is %s: no heartbeat for %d s", m.state, silentSeconds)
	if m.rec.GetLeaving() {
		return problem.NodeGone, text + fmt.Sprintf("; it is decommissioned, so run vipkv node remove %d", m.node())
	}
	if ms := m.rec.GetDownForMs(); ms > 0 && m.state != schedule.Lost {
		text += fmt.Sprintf("; its replicas are not replaced before %v",
			time.Duration(ms)*time.Millisecond)
	}
	return problem.NodeDown, text
}

// rangeProblems returns one problem for all ranges with the same text, in the order of their first ranges.
func (a *activation) rangeProblems(ranges []*schedule.Range, counts *schedule.Health) (all []*vipkvpb.Problem) {
	type group struct {
		text   string
		kind   problem.Kind
		first  uint64
		ranges int
	}
	var groups []*group
	byText := map[string]*group{}
	for _, r := range ranges {
		before := *counts
		text := a.planner.Assess(r, counts)
		if text == "" {
			continue
		}
		g := byText[text]
		if g == nil {
			g = &group{text: text, kind: problem.Replicas, first: uint64(r.ID())}
			if counts.WithoutQuorum > before.WithoutQuorum {
				g.kind = problem.NoQuorum
			} else if counts.WithoutLeader > before.WithoutLeader {
				g.kind = problem.NoLeader
			}
			byText[text], groups = g, append(groups, g)
		}
		g.ranges++
	}
	for _, g := range groups {
		text := fmt.Sprintf("range %d: %s", g.first, g.text)
		if g.ranges > 1 {
			text = fmt.Sprintf("%d ranges (first: %d): %s", g.ranges, g.first, g.text)
		}
		all = append(all, problem.New(g.kind, g.first, text))
	}
	return all
}
