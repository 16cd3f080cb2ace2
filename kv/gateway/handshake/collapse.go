package handshake

import "time"

// If a busy node stands still for longer than the timeout of a pool of HTTP/1.1, the pool loses all its connections at once, and
// is certain to waste the new ones. Waiting for that waste would take seconds, because such a node makes few handshakes.

// A pool has collapsed if it has given up collapseMin connections within wastedLife, and more than it has left.
const collapseMin = 2 * limitMax

// pool counts the authenticated connections of a source.
type pool struct {
	open int
	lost int // those that were closed to give a call up, within wastedLife
}

// count changes the counts of a source's pool, and forgets an empty one.
func (p *Pacer) count(s source, open, lost int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.mu.pools[s]
	if n.open, n.lost = n.open+open, n.lost+lost; n == (pool{}) {
		delete(p.mu.pools, s)
		return
	}
	p.mu.pools[s] = n
	if q := p.mu.bySource[s]; q != nil {
		p.limitIfCollapsedLocked(s, q)
		p.trimLocked(q)
	}
}

// countLost counts a connection that is given up, once.
func (p *Pacer) countLost(c *conn) {
	if s := c.source; !c.lost.Swap(true) {
		p.count(s, 0, 1)
		time.AfterFunc(wastedLife, func() { p.count(s, 0, -1) })
	}
}

// limitIfCollapsedLocked treats the long queue of a collapsed pool like that of a source which wastes connections. A node with
// CPU to spare serves the queue instead.
func (p *Pacer) limitIfCollapsedLocked(s source, q *queue) {
	if n := p.mu.pools[s]; q.limit == 0 && len(q.conns) >= collapseMin && n.lost >= collapseMin && n.lost > n.open && p.cfg.Load.ShortOfCPU() {
		q.addWaste(wasteHigh)
	}
}
