package sim

import "math/rand/v2"

// network carries messages between machines: stores are numbered from 1, and clients from clientBase. Each direction
// between two machines is a link with its own faults.
type network struct {
	k     *kernel
	o     *Options
	r     *rand.Rand
	links map[[2]int]*link
	// burstLoss is the chance of loss on all links, in addition to Options.Loss.
	burstLoss  float64
	perByte    int64     // extra delay in ns per byte, on top of the usual 10 ns
	replayable []message // recent raft messages, for replays
	sent       uint64    // number of calls of send
}

// message is a raft message that was sent earlier.
type message struct {
	to      int
	data    []byte
	deliver func([]byte)
}

// replayableMax bounds the number of messages kept for replays.
const replayableMax = 256

// link is one direction of the connection between two machines.
type link struct {
	cuts         int   // number of faults that cut it
	cloggedUntil int64 // messages sent before this time arrive after it
	lastArrival  int64 // latest arrival time of the messages that are delivered in order
}

func newNetwork(k *kernel, o *Options) *network {
	return &network{k: k, o: o, r: k.rng("net", 0), links: map[[2]int]*link{}}
}

func (n *network) link(from, to int) *link {
	l := n.links[[2]int{from, to}]
	if l == nil {
		l = &link{}
		n.links[[2]int{from, to}] = l
	}
	return l
}

// send delivers data after a delay. Any message is lost on a cut link or through burstLoss. Messages between stores are
// also lost and duplicated at the rates of Options.Loss and Options.Duplicate.
func (n *network) send(from, to int, kind string, data []byte, deliver func([]byte)) {
	n.sent++
	l := n.link(from, to)
	betweenStores := from < clientBase && to < clientBase
	loss := n.burstLoss
	if betweenStores {
		loss += n.o.Loss
	}
	if l.cuts > 0 || chance(n.r, loss) {
		return
	}
	if kind == "raft" {
		n.keep(message{to, data, deliver})
	}
	copies := 1
	if betweenStores && chance(n.r, n.o.Duplicate) {
		copies = 2
	}
	for range copies {
		n.k.after(n.delay(l, len(data)), to, kind, func() {
			if l.cuts == 0 { // the link may have been cut while the message was in flight
				deliver(data)
			}
		})
	}
}

// keep stores a message for replays. When the buffer is full, it overwrites an old one.
func (n *network) keep(m message) {
	if len(n.replayable) < replayableMax {
		n.replayable = append(n.replayable, m)
	} else {
		n.replayable[n.sent%replayableMax] = m
	}
}

// delay draws the latency of a message. Messages on a link arrive in order, except for a few that come late.
func (n *network) delay(l *link, size int) int64 {
	d := drawDelay(n.r, n.o.LatencyLo, n.o.LatencyHi) + int64(size)*(10+n.perByte) // 100 MB/s
	d += max(0, l.cloggedUntil-n.k.now)
	if chance(n.r, n.o.Reorder) {
		return d + between(n.r, 0, 20*n.o.LatencyHi)
	}
	l.lastArrival = max(l.lastArrival, n.k.now+d)
	return l.lastArrival - n.k.now
}
