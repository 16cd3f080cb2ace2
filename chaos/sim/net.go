package sim

import "math/rand/v2"

// network carries messages between nodes: stores have the numbers from 1, clients those from clientBase. Each
// direction between two nodes is a link with its own faults.
type network struct {
	k     *kernel
	o     *Options
	r     *rand.Rand
	links map[[2]int]*link
	// burst is the chance of loss on all links, in addition to Options.Loss.
	burst   float64
	perByte int64     // ns per byte, in addition to the usual 10
	old     []message // recent raft messages, for replays
	sent    uint64
}

// message is a raft message that was sent earlier.
type message struct {
	to      int
	data    []byte
	deliver func([]byte)
}

// oldMax bounds the number of messages kept for replays.
const oldMax = 256

type link struct {
	cut     int   // number of faults that cut it
	clogged int64 // messages sent before this time arrive after it
	last    int64 // latest arrival of a message that was sent in order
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

// send delivers data after a delay, or never. Messages between stores may also be lost at random or duplicated. A
// client's message is lost only if its link is cut or in a burst of loss.
func (n *network) send(from, to int, kind string, data []byte, deliver func([]byte)) {
	n.sent++
	l := n.link(from, to)
	between := from < clientBase && to < clientBase
	loss := n.burst
	if between {
		loss += n.o.Loss
	}
	if l.cut > 0 || chance(n.r, loss) {
		return
	}
	if kind == "raft" {
		n.keep(message{to, data, deliver})
	}
	copies := 1
	if between && chance(n.r, n.o.Duplicate) {
		copies = 2
	}
	for range copies {
		n.k.after(n.delay(l, len(data)), to, kind, func() {
			if l.cut == 0 { // the link may have been cut while the message was in flight
				deliver(data)
			}
		})
	}
}

// keep stores a message for replays. When the buffer is full, it overwrites an old one.
func (n *network) keep(m message) {
	if len(n.old) < oldMax {
		n.old = append(n.old, m)
	} else {
		n.old[n.sent%oldMax] = m
	}
}

// delay draws the latency of a message. Messages on a link arrive in order, except for a few that come late.
func (n *network) delay(l *link, size int) int64 {
	d := tail(n.r, n.o.LatencyLo, n.o.LatencyHi) + int64(size)*(10+n.perByte) // 100 MB/s
	if l.clogged > n.k.now {
		d += l.clogged - n.k.now
	}
	if chance(n.r, n.o.Reorder) {
		return d + between(n.r, 0, 20*n.o.LatencyHi)
	}
	l.last = max(l.last, n.k.now+d)
	return l.last - n.k.now
}
