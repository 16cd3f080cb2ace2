package sim

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
)

func netFaults() []faultClass {
	return []faultClass{
		{"cut", 2, (*injection).cut},
		{"cut-pair", 3, (*injection).cutPair},
		{"isolate", 3, (*injection).isolate},
		{"strand", 5, atLeader((*injection).strand)},
		{"halves", 1, (*injection).halves},
		{"clog", 2, (*injection).clog},
		{"swizzle", 3, (*injection).swizzle},
		{"client-cut", 2, (*injection).clientCut},
		{"loss", 1, (*injection).loss},
		{"slow-net", 1, (*injection).slowNet},
		{"replay", 2, (*injection).replay},
	}
}

// block cuts the links, each in one direction, for 0.3 to 5 s.
func (n *injection) block(links [][2]int) { n.blockFor(between(n.r, 300*ms, 5*sec), links) }

func (n *injection) blockFor(d int64, links [][2]int) {
	for _, l := range links {
		n.c.net.link(l[0], l[1]).cuts++
	}
	n.undoAfter(d, func() {
		for _, l := range links {
			n.c.net.link(l[0], l[1]).cuts--
		}
	})
}

// cut cuts the link from one store to another, in that direction only.
func (n *injection) cut() {
	if a, b := n.pickStore(), n.pickStore(); n.require(a != b, "a store has no link to itself") {
		n.block([][2]int{{int(a.id), int(b.id)}})
	}
}

// cutPair cuts the links between two stores a and b, in one or both directions. All other stores still reach both. The
// aim is to cut a leader off from the timestamp oracle: a leads a range if possible, and b usually leads the system
// range, which runs the oracle. Half of the time, other faults are skipped while the cut lasts.
func (n *injection) cutPair() {
	a, b := n.pickStore(), n.pickStore()
	leaders := n.c.leaders()
	if len(leaders) > 0 && leaders[0].Range == proto.SystemRange && n.r.IntN(4) > 0 {
		b = leaders[0].store
	}
	leaders = slices.DeleteFunc(leaders, func(l leaderStatus) bool { return l.store == b })
	if len(leaders) > 0 {
		a = oneOf(n.r, leaders...).store
	}
	if !n.require(a != b, "a store has no link to itself") {
		return
	}
	links := [][2]int{{int(a.id), int(b.id)}, {int(b.id), int(a.id)}}
	links = oneOf(n.r, links[:1], links[1:], links, links)
	d := between(n.r, 3*sec, 10*sec)
	if n.r.IntN(2) == 0 {
		n.quietUntil = n.c.k.now + d
	}
	n.blockFor(d, links)
}

// pickVictim picks a store: half of the time the leader of a random range, and otherwise any store.
func (n *injection) pickVictim() *store {
	s := n.pickStore()
	if l, ok := n.pickLeader(); ok && n.r.IntN(2) == 0 {
		s = l.store
	}
	return s
}

// isolate cuts a store off from the others, in one or both directions; clients still reach it.
func (n *injection) isolate() {
	s := n.pickVictim()
	in, out := n.r.IntN(3) > 0, n.r.IntN(3) > 0
	n.block(n.links(func(from, to *store) bool { return to == s && in || from == s && (out || !in) }))
}

// strand cuts a leader off from its followers in both directions, long enough for them to elect a new leader; clients
// still reach it. Half of the time, strand ignores l and cuts the store that leads the most ranges off from all other
// stores. Otherwise it cuts only the links between l and the other replicas of l's range.
//
// In most cases strand also slows the leader's clock, so that the followers elect a new leader before the old one steps
// down. The old leader's answers must be correct even then. Half of the time, other faults are skipped while the cut
// lasts.
func (n *injection) strand(l leaderStatus) {
	s := l.store
	links := n.links(func(from, to *store) bool {
		return from == s && replicaOn(l.Descriptor, to.id) != nil ||
			to == s && replicaOn(l.Descriptor, from.id) != nil
	})
	if n.r.IntN(2) == 0 {
		s = n.storeLeadingMost()
		links = n.linksOf(s)
	}
	d := between(n.r, 2*sec, 8*sec)
	if n.r.IntN(2) == 0 {
		n.quietUntil = n.c.k.now + d
	}
	n.blockFor(d, links)
	if n.r.IntN(4) > 0 {
		n.scaleClockRate(s, 0.02+0.3*n.r.Float64(), d)
	}
}

// storeLeadingMost returns the store that leads the most ranges. At least one range must have a leader.
func (n *injection) storeLeadingMost() (most *store) {
	leads := map[*store]int{}
	for _, l := range n.c.leaders() {
		if leads[l.store]++; leads[l.store] > leads[most] {
			most = l.store
		}
	}
	return most
}

// halves partitions the stores into two random groups.
func (n *injection) halves() {
	half := n.someStores()
	n.block(n.links(func(from, to *store) bool {
		return slices.Contains(half, from) != slices.Contains(half, to)
	}))
}

// someStores picks each store with a chance of one half.
func (n *injection) someStores() []*store {
	return slices.DeleteFunc(slices.Clone(n.c.stores), func(*store) bool { return n.r.IntN(2) > 0 })
}

// clog delays messages to and from a store, and then delivers them all.
func (n *injection) clog() {
	s := n.pickStore()
	until := n.c.k.now + between(n.r, 100*ms, 3*sec)
	for _, o := range n.c.stores {
		if n.r.IntN(3) > 0 {
			n.c.net.link(int(s.id), int(o.id)).cloggedUntil = until
		}
		if n.r.IntN(3) > 0 {
			n.c.net.link(int(o.id), int(s.id)).cloggedUntil = until
		}
	}
}

// swizzle cuts some stores off, one after the other, and reconnects them in random order, as FoundationDB's tests do.
func (n *injection) swizzle() {
	some, wait := n.someStores(), int64(0)
	n.require(len(some) > 0, "no store was chosen")
	for _, s := range some {
		wait += between(n.r, 10*ms, 400*ms)
		n.after(wait, "swizzle", func() { n.block(n.linksOf(s)) })
	}
}

// linksOf lists the links between a store and all others, in both directions.
func (n *injection) linksOf(s *store) [][2]int {
	return n.links(func(from, to *store) bool { return from == s || to == s })
}

// links lists the links between stores for which match returns true.
func (n *injection) links(match func(from, to *store) bool) (links [][2]int) {
	for _, from := range n.c.stores {
		for _, to := range n.c.stores {
			if from != to && match(from, to) {
				links = append(links, [2]int{int(from.id), int(to.id)})
			}
		}
	}
	return links
}

// clientCut cuts some clients off from one store, in one or both directions. Other stores still reach it.
func (n *injection) clientCut() {
	s := n.pickVictim()
	in, out := n.r.IntN(3) > 0, n.r.IntN(3) > 0
	var links [][2]int
	for i := range n.c.clients {
		if n.r.IntN(3) == 0 {
			continue
		}
		if in || !out {
			links = append(links, [2]int{clientBase + i, int(s.id)})
		}
		if out {
			links = append(links, [2]int{int(s.id), clientBase + i})
		}
	}
	n.block(links)
}

// loss makes all links drop an additional 10 to 50% of their messages for a while.
func (n *injection) loss() {
	p := 0.1 + 0.4*n.r.Float64()
	net := n.c.net
	net.burstLoss += p
	n.undoAfter(between(n.r, 300*ms, 3*sec), func() { net.burstLoss = max(0, net.burstLoss-p) })
}

// slowNet limits the bandwidth for a while, to between 10 KB/s and 1 MB/s.
func (n *injection) slowNet() {
	nsPerByte := between(n.r, us, 100*us)
	n.c.net.perByte += nsPerByte
	n.undoAfter(between(n.r, 300*ms, 3*sec), func() { n.c.net.perByte -= nsPerByte })
}

// replay delivers old raft messages again.
func (n *injection) replay() {
	old := n.c.net.replayable
	if !n.require(len(old) > 0, "no message was sent") {
		return
	}
	for range 1 + n.r.IntN(20) {
		m := oneOf(n.r, old...)
		n.c.k.after(between(n.r, 0, 2*sec), m.to, "replay", func() { m.deliver(m.data) })
	}
}
