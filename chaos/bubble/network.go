package bubble

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
)

const (
	// windowBytes is how many bytes one direction of a connection buffers. When the buffer is full, writers wait, as with
	// TCP.
	windowBytes = 1 << 20
	// backlog is how many connections may wait for Accept. Further connections are refused.
	backlog = 128
	// userTimeout is how long sent bytes may stay unacknowledged before the sender drops the connection. On a real
	// network, package dial sets this timeout with the socket option TCP_USER_TIMEOUT. This network applies it to every
	// connection.
	userTimeout = 3 * time.Second
	// latency is the default time that a segment takes one way. A random delay of up to latencyJitter is added.
	latency       = 200 * time.Microsecond
	latencyJitter = 100 * time.Microsecond
	// Ports that the network assigns automatically start at portsFrom+1.
	portsFrom = 20000
)

// Network is a network in memory: hosts with an address each, and a link for each ordered pair of hosts. It moves bytes
// as TCP does: in order, without loss while both ends are open. A cut link holds bytes back until it is restored. mu
// guards the whole network and is never held during a wait.
type Network struct {
	mu       sync.Mutex
	rng      *rand.Rand
	hosts    map[string]*Host    // running hosts, by address without port
	links    map[[2]string]*link // by the addresses of sender and receiver
	conns    map[*conn]struct{}  // connection ends that are neither closed nor broken
	lastPort int                 // last port that was assigned
}

// link is one direction between two hosts.
type link struct {
	delay time.Duration
	cutAt time.Time // when the link was cut; zero: it works

	blocked bool // see Firewall
	rate    int  // see Narrow

	sent Traffic
}

// NewNetwork returns a network without hosts. seed determines its delays.
func NewNetwork(seed uint64) *Network {
	return &Network{rng: rand.New(rand.NewPCG(seed, 1)), lastPort: portsFrom,
		hosts: map[string]*Host{}, links: map[[2]string]*link{}, conns: map[*conn]struct{}{}}
}

// Host is a machine on a Network, from power-on until PowerLoss. A machine that starts again gets a
// new Host. Host implements node.Network.
type Host struct {
	net  *Network
	addr string
	down bool // lost power; guarded by Network.mu

	listeners map[int]*listener // by port
}

// AddHost adds a host at addr, and panics if a running host has that address. If an earlier host at addr has lost
// power, its connections stay broken. The surviving end of such a connection is reset at once if it has unacknowledged
// data, and otherwise after its next write.
func (n *Network) AddHost(addr string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hosts[addr] != nil {
		panic("bubble: duplicate host address " + addr)
	}
	h := &Host{net: n, addr: addr, listeners: map[int]*listener{}}
	n.hosts[addr] = h
	n.retransmitLocked()
	return h
}

// PowerLoss takes a host off the network. Its data in flight is lost, nothing that it sends afterwards arrives, and
// the other ends of its connections get no notice.
func (h *Host) PowerLoss() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.down = true
	delete(h.net.hosts, h.addr)
	for c := range h.net.conns {
		if c.host == h {
			c.breakLocked(net.ErrClosed)
			c.out.dropLocked(time.Now())
		}
	}
	for _, l := range h.listeners {
		l.closeLocked()
	}
}

// resetPeers resets the other ends of the host's connections.
func (h *Host) resetPeers() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	for c := range h.net.conns {
		if c.peer.host == h {
			c.resetLocked()
		}
	}
}

func (n *Network) linkLocked(from, to string) *link {
	l := n.links[[2]string{from, to}]
	if l == nil {
		l = &link{delay: latency}
		n.links[[2]string{from, to}] = l
	}
	return l
}

// Cut holds back all data from one host to another until Heal. The hosts are not notified, but a connection fails if
// its data stays unacknowledged for userTimeout.
func (n *Network) Cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.linkLocked(from, to).cutAt = cmp.Or(n.linkLocked(from, to).cutAt, time.Now())
	for c := range n.conns {
		if c.host.addr == from && c.peer.host.addr == to && len(c.out.segments) > 0 {
			c.startAckTimerLocked()
		}
	}
}

// Heal restores the link from one host to another. Data that was held back arrives.
func (n *Network) Heal(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.linkLocked(from, to).cutAt = time.Time{}
	n.retransmitLocked()
}

// HealAll restores all links and their default delay.
func (n *Network) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range n.links {
		l.cutAt, l.delay = time.Time{}, latency
	}
	n.retransmitLocked()
}

// Delay sets the delay of the link from one host to another; 0 restores the default.
func (n *Network) Delay(from, to string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.linkLocked(from, to).delay = cmp.Or(d, latency)
}

// retransmitLocked simulates a TCP retransmission on every connection whose hosts can reach each other. Normally the
// connection resumes. But an end that has unacknowledged data is reset if the other end is closed or broken.
func (n *Network) retransmitLocked() {
	for c := range n.conns {
		if n.reachableLocked(c.host.addr, c.peer.host.addr) {
			if c.peer.err != nil && (!c.pendingSince.IsZero() || len(c.out.segments) > 0) {
				c.resetLocked()
			}
			c.pendingSince = time.Time{}
		}
		c.in.cond.Broadcast()
	}
}

// reachableLocked reports whether bytes from a reach b and the acknowledgement comes back.
func (n *Network) reachableLocked(a, b string) bool {
	return n.hosts[a] != nil && n.hosts[b] != nil &&
		n.linkLocked(a, b).cutAt.IsZero() && n.linkLocked(b, a).cutAt.IsZero()
}

// arrivalLocked returns when a segment that is sent now arrives.
func (n *Network) arrivalLocked(from, to string) time.Time {
	jitter := time.Duration(n.rng.Int64N(int64(latencyJitter)))
	return time.Now().Add(n.linkLocked(from, to).delay + jitter)
}

// Listen implements node.Network. addr must contain the address of this host.
func (h *Host) Listen(addr string) (net.Listener, error) {
	name, port, err := splitAddr(addr)
	if err != nil {
		return nil, err
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	switch {
	case h.down:
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.ENETDOWN}
	case name != h.addr:
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRNOTAVAIL}
	case port == 0:
		h.net.lastPort++
		port = h.net.lastPort
	case h.listeners[port] != nil:
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}
	l := &listener{host: h, addr: &net.TCPAddr{IP: net.ParseIP(name), Port: port}}
	l.cond = sync.NewCond(&h.net.mu)
	h.listeners[port] = l
	return l, nil
}

func splitAddr(addr string) (host string, port int, err error) {
	at, err := netip.ParseAddrPort(addr)
	return at.Addr().String(), int(at.Port()), err
}

// Dial implements node.Network. While the two hosts cannot reach each other, it retries until ctx ends. The connection
// is refused if the port has no listener or the listener's backlog is full.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	name, port, err := splitAddr(addr)
	if err != nil {
		return nil, err
	}
	fail := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("%s: %w", addr, err)}
	}
	for {
		h.net.mu.Lock()
		roundTrip := h.net.linkLocked(h.addr, name).delay + h.net.linkLocked(name, h.addr).delay
		if !h.down && h.net.reachableLocked(h.addr, name) {
			l := h.net.hosts[name].listeners[port]
			if l == nil || len(l.queue) >= backlog || h.net.linkLocked(h.addr, name).blocked {
				h.net.mu.Unlock()
				return fail(syscall.ECONNREFUSED)
			}
			c := h.net.connectLocked(h, l)
			h.net.mu.Unlock()
			if err := observe.Sleep(ctx, roundTrip); err != nil {
				return fail(errors.Join(err, c.Close()))
			}
			return c, nil
		}
		h.net.mu.Unlock()
		if err := observe.Sleep(ctx, 200*time.Millisecond); err != nil { // the interval between SYNs
			return fail(err)
		}
	}
}

// connectLocked makes a connection, queues the server's end for Accept, and returns the client's end.
func (n *Network) connectLocked(from *Host, l *listener) *conn {
	n.lastPort++
	local := &net.TCPAddr{IP: net.ParseIP(from.addr), Port: n.lastPort}
	forward, back := newPipe(n), newPipe(n)
	a := &conn{host: from, in: back, out: forward, local: local, remote: l.addr, dialed: true}
	b := &conn{host: l.host, in: forward, out: back, local: l.addr, remote: local}
	a.peer, b.peer = b, a
	n.conns[a], n.conns[b] = struct{}{}, struct{}{}
	l.queue = append(l.queue, b)
	l.cond.Broadcast()
	return a
}

// listener implements net.Listener.
type listener struct {
	host   *Host
	addr   *net.TCPAddr
	cond   *sync.Cond
	queue  []*conn // connections that wait for Accept
	closed bool
}

func (l *listener) Accept() (net.Conn, error) {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	for len(l.queue) == 0 && !l.closed {
		l.cond.Wait()
	}
	if l.closed {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.addr, Err: net.ErrClosed}
	}
	c := l.queue[0]
	l.queue = l.queue[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	l.closed = true
	delete(l.host.listeners, l.addr.Port)
	for _, c := range l.queue {
		if !l.host.down {
			c.peer.resetLocked()
		}
		c.breakLocked(net.ErrClosed)
	}
	l.queue = nil
	l.cond.Broadcast()
}

func (l *listener) Addr() net.Addr { return l.addr }
