package admission

import (
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// Listen wraps l so that the Control admits and tracks its connections. A server whose calls go through Do must accept
// all connections from the returned listener; ConnectionOf then finds the connection of a call. If l's connections have
// a Keep method, it is called after the first successful authentication, to tell l not to evict the connection.
func (c *Control) Listen(l net.Listener) net.Listener { return &listener{l, c} }

type listener struct {
	net.Listener
	control *Control
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if admitted := l.control.connect(conn); admitted != nil {
			return admitted, nil
		}
	}
}

// Connection is a client's connection. It is anonymous until a call on it has authenticated. The number of anonymous
// connections from one address is limited, and so is the rate at which they may send.
type Connection struct {
	net.Conn
	control    *Control
	address    string    // see AddressOf
	acceptedAt time.Time // when it was accepted

	owner atomic.Pointer[owner] // nil while anonymous; Close stores a zero owner to block setOwner
	// writeStartNs is the start time of the write in progress, in nanoseconds since 1970, or 0 if there is none.
	writeStartNs atomic.Int64
	closed       chan struct{} // closed by Close
	once         sync.Once

	anonymousBytesRead int64 // bytes read before authentication; used only by Read

	mu struct {
		sync.Mutex
		answers map[*Answer]struct{} // not completely sent yet
		closed  bool
	}
}

// owner is the party that pays for a connection, a call or an answer, and the pool that it is charged to.
type owner struct {
	pool  *pool
	party party
}

// remoteAddr is the remote address of a connection. It also points back to the Connection, because gRPC gives handlers
// only the address (see ConnectionOf).
type remoteAddr struct {
	net.Addr
	connection *Connection
}

// RemoteAddr implements net.Conn.
func (c *Connection) RemoteAddr() net.Addr { return remoteAddr{c.Conn.RemoteAddr(), c} }

// ConnectionOf returns the connection with this remote address. ok is false if the connection was not accepted by a
// listener of Control.Listen.
func ConnectionOf(a net.Addr) (c *Connection, ok bool) {
	p, ok := a.(remoteAddr)
	return p.connection, ok
}

// AddressOf returns the part of a remote address that limits apply to: a whole IPv4 address, or the /64 network of an
// IPv6 address, because a single user typically controls a whole /64.
func AddressOf(a net.Addr) string {
	at, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return a.String()
	}
	ip := at.Addr().Unmap()
	if ip.Is4() {
		return ip.String()
	}
	network, err := ip.WithZone("").Prefix(64)
	if err != nil {
		return ip.String()
	}
	return network.String()
}

// connect admits a new connection. If the remote address already has anonymousMax anonymous connections, connect closes
// the oldest to make room. But if the oldest is younger than anonymousGrace, connect closes the new connection instead
// and returns nil.
func (c *Control) connect(conn net.Conn) *Connection {
	n := &Connection{Conn: conn, control: c, address: AddressOf(conn.RemoteAddr()),
		acceptedAt: time.Now(), closed: make(chan struct{})}
	n.mu.answers = map[*Answer]struct{}{}
	c.mu.Lock()
	anonymous := c.mu.anonymous[n.address]
	var oldest *Connection
	if len(anonymous) >= anonymousMax {
		if oldest = anonymous[0]; n.acceptedAt.Sub(oldest.acceptedAt) < anonymousGrace {
			c.mu.Unlock()
			c.refused.WithLabelValues(connections.String()).Inc()
			_ = conn.Close() // nothing was sent on it
			return nil
		}
	}
	c.mu.anonymous[n.address] = append(anonymous, n)
	c.mu.connections[n] = struct{}{}
	c.mu.Unlock()
	if oldest != nil {
		_ = oldest.Close() // best effort
	}
	return n
}

// removeAnonymousLocked removes the connection from the list of anonymous connections of its address.
func (c *Control) removeAnonymousLocked(n *Connection) {
	left := c.mu.anonymous[n.address]
	for i, other := range left {
		if other == n {
			left = append(left[:i:i], left[i+1:]...)
			break
		}
	}
	if len(left) == 0 {
		delete(c.mu.anonymous, n.address)
		return
	}
	c.mu.anonymous[n.address] = left
}

// setOwner sets the owner of the connection, after its first call with a valid credential. It returns false if the
// owner's party has too many connections.
func (c *Connection) setOwner(by owner) bool {
	if !by.pool.take(by.party, connections, 1) {
		return false
	}
	if !c.owner.CompareAndSwap(nil, &by) { // another call was faster, or the connection has ended
		by.pool.add(by.party, connections, -1)
		return true
	}
	c.control.mu.Lock()
	defer c.control.mu.Unlock()
	c.control.removeAnonymousLocked(c)
	if k, ok := c.Conn.(interface{ Keep() }); ok {
		k.Keep()
	}
	return true
}

// Close implements net.Conn. It releases the answers that can no longer be sent.
func (c *Connection) Close() error {
	c.once.Do(func() {
		close(c.closed)
		by := c.owner.Swap(&owner{})
		c.control.mu.Lock()
		delete(c.control.mu.connections, c)
		if by == nil {
			c.control.removeAnonymousLocked(c)
		}
		c.control.mu.Unlock()
		if by != nil {
			by.pool.add(by.party, connections, -1)
		}
		c.mu.Lock()
		answers := maps.Clone(c.mu.answers)
		c.mu.closed = true
		c.mu.Unlock()
		for a := range answers {
			a.Release()
		}
	})
	return c.Conn.Close()
}

// Read implements net.Conn. It waits until mayRead allows it.
func (c *Connection) Read(b []byte) (int, error) {
	for !c.mayRead() {
		t := time.NewTimer(readPause)
		select {
		case <-t.C:
		case <-c.closed:
			t.Stop()
			return 0, net.ErrClosed
		}
	}
	n, err := c.Conn.Read(b)
	if c.owner.Load() == nil {
		c.anonymousBytesRead += int64(n)
	}
	return n, err
}

// mayRead reports whether the node may read from the connection now. It limits memory use in two cases:
//   - A write is blocked because the client is not reading. gRPC keeps the data of a refused call until it has written
//     the refusal, so reading more calls would pile up data.
//   - The connection is anonymous and has used up its allowance (see anonymousBytes).
func (c *Connection) mayRead() bool {
	if began := c.writeStartNs.Load(); began != 0 && time.Since(time.Unix(0, began)) > slowWrite {
		return false
	}
	if c.owner.Load() != nil {
		return true
	}
	allowance := anonymousBytes + int64(time.Since(c.acceptedAt).Seconds()*anonymousBytesPerSec)
	return c.anonymousBytesRead < allowance
}

// Write implements net.Conn.
func (c *Connection) Write(b []byte) (int, error) {
	c.writeStartNs.Store(time.Now().UnixNano())
	defer c.writeStartNs.Store(0)
	return c.Conn.Write(b)
}

// stalled reports whether a write or an answer has made no progress since the given time.
func (c *Connection) stalled(before time.Time) bool {
	if began := c.writeStartNs.Load(); began != 0 && time.Unix(0, began).Before(before) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for a := range c.mu.answers {
		if a.lastProgress.Before(before) {
			return true
		}
	}
	return false
}
