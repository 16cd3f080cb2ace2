package handshake

import (
	"net"
	"time"
)

const (
	// A connection is wasted if its client gives a call up, and closes it, within wastedLife of its turn.
	wastedLife = 2 * time.Second
	// That adds wastePerConn to the waste of its source's queue, up to wasteMax, and each turn subtracts one. From wasteHigh until
	// the waste is 0, the queue is limited to half of the length that it had, and at most to limitMax.
	wastePerConn, wasteHigh, wasteMax, limitMax = 2, 32, 64, 32
)

// CallGivenUp reports that a client has closed c to give up a call. It ignores connections that are not from Pacer.Listen, and
// those without a credential, which must not push others out.
//
// A pool of HTTP/1.1 that lacks connections gives each one to the call that has waited longest. That call times out at once, and
// takes the connection with it. So nothing is served for as long as calls come faster than handshakes. Refusing the pool's
// waiting connections fails its old calls, and those that remain have time for an answer.
func CallGivenUp(c net.Conn) {
	if paced, ok := c.(*conn); ok && paced.authenticated.Load() {
		paced.source.port.pacer.countIfWasted(paced)
		paced.source.port.pacer.countLost(paced)
	}
}

// PollGivenUp is CallGivenUp for a call that may wait for changes. A client that restarts leaves all of those at once, so they are
// no sign that its pool has collapsed.
func PollGivenUp(c net.Conn) {
	if paced, ok := c.(*conn); ok && paced.authenticated.Load() {
		paced.source.port.pacer.countIfWasted(paced)
	}
}

func (p *Pacer) countIfWasted(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.mu.bySource[c.source]; q != nil && time.Now().Before(c.newUntil) {
		q.addWaste(wastePerConn)
		p.trimLocked(q)
	}
	c.newUntil = time.Time{} // pipelined calls are given up together
}

func (q *queue) addWaste(n int) {
	switch q.waste = min(max(q.waste+n, 0), wasteMax); {
	case q.waste == 0:
		q.limit = 0
	case q.waste >= wasteHigh && q.limit == 0:
		q.limit = min(len(q.conns)/2, limitMax)
	}
}

// trimLocked refuses the oldest connections of a queue that exceeds its limit.
func (p *Pacer) trimLocked(q *queue) {
	for q.limit > 0 && len(q.conns) > q.limit {
		p.decideLocked(q.conns[0], refused)
	}
}
