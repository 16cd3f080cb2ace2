package bubble

import "time"

// Firewall decides whether one host is refused when it connects to another. If so, the connections that it has opened there are
// reset. Those in the other direction go on.
func (n *Network) Firewall(from, to string, blocks bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.linkLocked(from, to).blocked = blocks
	for c := range n.conns {
		if blocks && c.dialed && c.host.addr == from && c.peer.host.addr == to {
			c.resetLocked()
			c.peer.resetLocked()
		}
	}
}

// Narrow limits the bandwidth of each connection from one host to another; 0 ends the limit.
func (n *Network) Narrow(from, to string, bytesPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.linkLocked(from, to).rate = bytesPerSecond
}

// Traffic is what a host has sent. A packet is one write to a connection, whatever its size.
type Traffic struct{ Packets, Bytes int64 }

// Sent returns what one host has sent to the others so far.
func (n *Network) Sent(from string, to ...string) (sum Traffic) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, other := range to {
		sent := n.linkLocked(from, other).sent
		sum.Packets, sum.Bytes = sum.Packets+sent.Packets, sum.Bytes+sent.Bytes
	}
	return sum
}

// countLocked adds a packet to the traffic of the connection's link.
func (c *conn) countLocked(size int) {
	sent := &c.host.net.linkLocked(c.host.addr, c.peer.host.addr).sent
	sent.Packets, sent.Bytes = sent.Packets+1, sent.Bytes+int64(size)
}

// arrivalLocked returns when a segment of some size arrives, if it is sent now.
func (c *conn) arrivalLocked(size int) time.Time {
	n, from, to := c.host.net, c.host.addr, c.peer.host.addr
	at, rate := n.arrivalLocked(from, to), n.linkLocked(from, to).rate
	if rate == 0 {
		return at
	}
	return at.Add(max(0, c.out.lastArrival.Sub(at)) + time.Duration(size)*time.Second/time.Duration(rate))
}
