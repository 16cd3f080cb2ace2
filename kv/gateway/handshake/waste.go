package handshake

import (
	"net"
	"time"
)

const (
	// A call that is given up within hastyTime has spent most of its time in its client. A later one may be a long poll.
	hastyTime = 500 * time.Millisecond
	// Such a call adds wastePerCall to the waste of its source's queue, and a turn subtracts one. At wasteMax, the queue is limited
	// to half of its length, and at most to limitMax, until it is empty. Its oldest connections are refused.
	wastePerCall, wasteMax, limitMax = 2, 32, 32
)

// CallGivenUp reports that a client has closed c to give up a call, the given time after its arrival. It ignores connections that
// are not from Pacer.Listen.
//
// A pool of HTTP/1.1 that lacks connections gives each one to the call that has waited longest. That call times out at once, and
// takes the connection with it. So nothing is served for as long as calls come faster than handshakes. Refusing the pool's
// waiting connections fails its old calls, and those that remain have time for an answer.
func CallGivenUp(c net.Conn, after time.Duration) {
	paced, ok := c.(*conn)
	if !ok || after > hastyTime {
		return
	}
	p := paced.source.port.pacer
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.mu.bySource[paced.source]; q != nil && q.limit == 0 {
		if q.waste += wastePerCall; q.waste >= wasteMax {
			q.limit = min(len(q.conns)/2, limitMax)
			p.trimLocked(q)
		}
	}
}

func (p *Pacer) trimLocked(q *queue) {
	for q.limit > 0 && len(q.conns) > q.limit {
		p.decideLocked(q.conns[0], refused)
	}
}
