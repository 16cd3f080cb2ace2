package schedule

import (
	"cmp"
	"fmt"
	"slices"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file restores the spread of replicas over failure domains (I10). A repair during a zone's outage has to put two
// replicas into one zone, and a new zone has none at first.

// respreadEffort is about how many pairs of a voter and a store one tick may compare.
const respreadEffort = 100_000

// respread begins a move for each range whose voters could share fewer failure domains. In a large cluster, each tick
// continues where the last one has stopped.
func (p *Planner) respread(c *Cluster) {
	v := p.view
	if !slices.ContainsFunc(v.loads, func(l load) bool { return slices.ContainsFunc(l.domains, func(d int) bool { return d != 0 }) }) {
		return
	}
	least := map[*class]int{}
	var voters []*load
	effort := respreadEffort
	for range min(len(c.Ranges), windowRanges) {
		if effort <= 0 {
			return
		}
		p.respreadFrom %= len(c.Ranges)
		r := c.Ranges[p.respreadFrom]
		p.respreadFrom++
		if voters = v.settledVoters(r, voters[:0]); len(voters) < 2 {
			continue
		}
		shared, class := v.sharedByAll(voters), v.summary(r).class
		if shared == 0 || !p.movable(r) || p.pinned[r.ID()] > p.tick {
			continue
		}
		if _, known := least[class]; !known {
			least[class] = v.leastShared(class)
			effort -= class.Replicas * len(v.loads)
		}
		if len(voters) != class.Replicas || shared > least[class] {
			p.respreadOne(r, voters)
			effort -= len(voters) * len(v.loads)
		}
	}
}

// settledVoters appends the stores of the range's replicas to voters, if all of them are voters on live stores that
// the policy admits. Otherwise the range needs a repair first, and the result is empty.
func (v *view) settledVoters(r *Range, voters []*load) []*load {
	for _, rep := range r.Desc.GetReplicas() {
		l := v.loadOf(rep)
		if rep.GetRole() != internalpb.ReplicaRole_VOTER || !v.mayHold(r, l) || l.State != Live {
			return voters[:0]
		}
		voters = append(voters, l)
	}
	return voters
}

// sharedByAll is the sum of sharedLevels over all pairs of the stores.
func (v *view) sharedByAll(stores []*load) (n int) {
	for i, l := range stores {
		n += v.sharedLevels(l, stores[:i])
	}
	return n
}

// leastShared returns the lowest sharedByAll that the live stores allow for a range of a class. Since failure domains
// are nested, picking the best store for one voter after the other gives the lowest sum. For the same reason, a range
// that no single move improves has the lowest sum.
func (v *view) leastShared(c *class) (sum int) {
	var picked []*load
	for range c.Replicas {
		var best *load
		fewest := 0
		for i := range v.loads {
			if l := &v.loads[i]; l.State == Live && c.fits[i] != excluded && !slices.Contains(picked, l) {
				if n := v.sharedLevels(l, picked); best == nil || n < fewest {
					best, fewest = l, n
				}
			}
		}
		if best != nil {
			picked, sum = append(picked, best), sum+fewest
		}
	}
	return sum
}

// spreadMove is a move of a voter that lowers sharedByAll by gain.
type spreadMove struct {
	from, to *load
	gain     int
}

// respreadOne begins the move that spreads the range's voters best. If that move has to wait, the range gets a note
// and no lesser move, so that no replica is copied twice. The target needs as much free space as that of a repair:
// otherwise a zone's outage could take away replicas that never return.
func (p *Planner) respreadOne(r *Range, voters []*load) {
	v := p.view
	full := func(m spreadMove) bool { return m.to.incoming >= p.relocationsMax() }
	leads := func(m spreadMove) bool { return m.from.ID == r.Leader }
	var best spreadMove
	var blocker string
	for i, from := range voters {
		others := slices.Concat(voters[:i], voters[i+1:])
		shared := v.sharedLevels(from, others)
		// The last voter that the policy prefers as the leader may only move to another such store.
		least := admitted
		if !slices.ContainsFunc(others, func(l *load) bool { return v.fit(r, l) == preferred }) {
			least = v.fit(r, from)
		}
		for j := range v.loads {
			m := spreadMove{from: from, to: &v.loads[j]}
			if m.to.State != Live || v.fit(r, m.to) < least || slices.Contains(voters, m.to) {
				continue
			}
			switch m.gain = shared - v.sharedLevels(m.to, others); {
			case m.gain <= 0:
			case m.to.Draining:
				blocker = "the stores there are draining"
			case !v.hasSpace(m.to):
				blocker = "the stores there are low on space"
			case leads(m) && v.successor(r, nil) == nil:
				blocker = "no other voter can lead"
			case best.to == nil || cmp.Or(cmp.Compare(best.gain, m.gain), compareBools(v.tight(m.to), v.tight(best.to)),
				compareBools(full(m), full(best)), cmp.Compare(m.to.replicas, best.to.replicas), compareBools(leads(m), leads(best)),
				cmp.Compare(best.from.replicas, m.from.replicas)) < 0:
				best = m
			}
		}
	}
	if best.to != nil && !full(best) {
		reason := fmt.Sprintf("store %d shares fewer failure domains with the other voters than store %d", best.to.ID, best.from.ID)
		p.begin(moveOperator(r, SpreadReplica, reason, best.from.ID, best.to.ID), r)
		return
	}
	if best.to != nil {
		blocker = fmt.Sprintf("store %d is receiving %d replicas, which is the limit", best.to.ID, best.to.incoming)
	}
	if blocker != "" && p.Note(r.ID()) == "" {
		p.note(r, "a voter should move to another failure domain, but "+blocker)
	}
}

// compareBools orders false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
