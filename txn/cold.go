package txn

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto/phase"
)

// A write that must wait for the disk is in the middle of its evaluation, so it keeps the goroutine and the view. All else
// moves to a new goroutine: the other groups of its wave, and the writes of its group that are not in its chain. Each
// write keeps its latches and its timestamp, and is evaluated once.

// leaveWave makes the chain of the current write a cold group, and the only one of ev.
func (ev *evaluation) leaveWave() {
	e, others, next := ev.e, slices.Clone(ev.groups), ev.next
	g := others[next]
	ev.groups, ev.next = []*group{g}, 0
	rest := e.split(g)
	g.lane.setCold(g, rest != nil)
	if others[next] = rest; rest == nil {
		others = slices.Delete(others, next, next+1)
		e.waves[g.share.kind].count(g.share.era, -g.share.groups, -g.share.writes)
		e.startGroups(g.lane)
	}
	if g.share = (waveShare{}); len(others) == 0 {
		return
	}
	e.spawn(func() {
		ctx, cancel := e.cfg.Wait.WithTimeout(context.Background(), evaluationTimeout)
		groups := e.evaluateFrom(ctx, others, next)
		cancel()
		e.propose(groups)
	})
}

// split moves the writes that are not in the chain of g's current write to a new group, which takes g's place in its
// lane and wave. It returns nil if there are none. The two groups have no conflicting latches (I1).
func (e *Executor) split(g *group) (rest *group) {
	if g.evaluated == len(g.writes) {
		return nil
	}
	chain := g.writes[g.evaluated].guard.chain()
	if !slices.ContainsFunc(g.writes, func(w *write) bool { return w.guard.chain() != chain }) {
		return nil
	}
	rest = &group{lane: g.lane, overlaps: g.overlaps, users: g.users, bytes: g.bytes, share: g.share, epoch: g.epoch, paired: g.paired}
	partOf := func(member *guard) *group {
		if member.chain() == chain {
			return g
		}
		return rest
	}
	writes, guards, evaluated, state := g.writes, g.guards, g.evaluated, g.writes[0].c.state
	g.writes, g.guards, g.evaluated, g.users, g.bytes = nil, nil, 0, 0, 0
	for _, member := range guards {
		part := partOf(member)
		part.guards = append(part.guards, member)
	}
	for i, w := range writes {
		part := partOf(w.guard)
		if part.writes = append(part.writes, w); i < evaluated {
			part.evaluated++
		}
	}
	for _, w := range g.writes {
		g.users, g.bytes = g.users+1, g.bytes+w.bytes
	}
	rest.users, rest.bytes = rest.users-g.users, rest.bytes-g.bytes
	g.writes[0].c.state, rest.writes[0].c.state = state, state

	// Whoever waits for g must now wait for both.
	e.groupsInFlight.Add(1)
	e.pairedWriters.split(g.writer)
	g.splitTap(rest)
	if g.times != nil {
		g.lap(phase.Evaluate)
		ns := g.times.Nanos()
		rest.times = phase.NewNow()
		rest.times.Add(ns[:])
	}
	return rest
}

// setCold stops counting a group against groupsMax, and until it is evaluated, against groupBytesMax. replaced is true if
// another group has taken its place.
func (l *lane) setCold(g *group, replaced bool) {
	if g.cold = true; g.ownEntry {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes, l.coldBytes = l.bytes-g.bytes, l.coldBytes+g.bytes; !replaced {
		l.groups--
		l.evaluating.Add(-1)
	}
}

// endEvaluation notes that a group without ownEntry has been evaluated.
func (l *lane) endEvaluation(g *group) {
	if !g.cold {
		l.evaluating.Add(-1)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes, l.coldBytes = l.bytes+g.bytes, l.coldBytes-g.bytes
}

// chain returns the guard that stands for g's chain: the members of its group that are connected to it by conflicts.
func (g *guard) chain() *guard {
	for g.link != nil {
		if next := g.link.link; next != nil {
			g.link = next // shortens the next search
		}
		g = g.link
	}
	return g
}

// joinChain makes the chains of two guards one.
func (g *guard) joinChain(o *guard) {
	if g, o = g.chain(), o.chain(); g != o {
		g.link = o
	}
}
