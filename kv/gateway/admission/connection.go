package admission

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/txn/fair"
)

// Listen wraps l so that the Control admits and tracks its connections. A server whose calls go through Do must accept
// all connections from the returned listener; ConnectionOf then finds the connection of a call.
//
// l may itself evict unauthenticated connections. If a connection of l has a Keep method, the Control calls Keep after
// the first successful authentication, so that l does not evict that connection.
func (c *Control) Listen(l net.Listener) net.Listener { return &listener{l, c} }

type listener struct {
	net.Listener
	control *Control
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.control.connect(conn), nil
}

// Connection is a client's connection. It is anonymous until a call on it has authenticated. The number of anonymous
// connections from one address is limited, and so is the rate at which they may send.
type Connection struct {
	net.Conn
	control    *Control
	address    string    // see AddressOf
	acceptedAt time.Time // when it was accepted

	// owner is nil while the connection is anonymous. Close stores a zero owner, so that a later
	// setOwner has no effect.
	owner atomic.Pointer[owner]
	// writeStartNs is the start time of the write in progress, in nanoseconds since 1970, or 0 if there is none.
	writeStartNs atomic.Int64
	calls        atomic.Int32  // see CountCall
	closed       chan struct{} // closed by Close
	closeOnce    sync.Once
	window       fair.Window // for the calls on its pipes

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

// AddressOf returns the address under which a caller's resources are counted. For IPv4, that is the IP address. For
// IPv6, it is the /64 network, because a single user typically controls a whole /64.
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

// connect tracks a new connection.
func (c *Control) connect(conn net.Conn) *Connection {
	added := &Connection{Conn: conn, control: c, address: AddressOf(conn.RemoteAddr()),
		acceptedAt: time.Now(), closed: make(chan struct{})}
	added.mu.answers = map[*Answer]struct{}{}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.anonymous[added.address] = append(c.mu.anonymous[added.address], added)
	c.mu.connections[added] = struct{}{}
	return added
}

// trimAnonymous closes the oldest anonymous connections of each address that has more than anonymousConnsMax.
func (c *Control) trimAnonymous(now time.Time) {
	var excess []*Connection
	c.mu.Lock()
	for _, list := range c.mu.anonymous {
		for ; len(list) > anonymousConnsMax && now.Sub(list[0].acceptedAt) >= anonymousGrace; list = list[1:] {
			excess = append(excess, list[0])
		}
	}
	c.mu.Unlock()
	for _, conn := range excess {
		c.refused.WithLabelValues(connections.String()).Inc()
		_ = conn.Close() // best effort
	}
}

// removeAnonymousLocked removes the connection from the list of anonymous connections of its address.
func (c *Control) removeAnonymousLocked(conn *Connection) {
	list := slices.DeleteFunc(c.mu.anonymous[conn.address], func(other *Connection) bool { return other == conn })
	if len(list) == 0 {
		delete(c.mu.anonymous, conn.address)
		return
	}
	c.mu.anonymous[conn.address] = list
}

// Anonymous reports whether the connection is open, and no call on it has authenticated.
func (c *Connection) Anonymous() bool { return c.owner.Load() == nil }

// setOwner sets the owner of the connection, after its first call with a valid credential. It returns false if payer's
// party has too many connections.
func (c *Connection) setOwner(payer owner) bool {
	if !payer.pool.take(payer.party, connections, 1) {
		return false
	}
	if !c.owner.CompareAndSwap(nil, &payer) { // another call was first, or Close was called
		payer.pool.add(payer.party, connections, -1)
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
	c.closeOnce.Do(func() {
		close(c.closed)
		payer := c.owner.Swap(&owner{})
		c.control.mu.Lock()
		delete(c.control.mu.connections, c)
		if payer == nil {
			c.control.removeAnonymousLocked(c)
		}
		c.control.mu.Unlock()
		if payer != nil {
			payer.pool.add(payer.party, connections, -1)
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
//   - The connection is anonymous and has used up its allowance (see anonymousBurstBytes).
func (c *Connection) mayRead() bool {
	began := c.writeStartNs.Load()
	if began != 0 && time.Since(time.Unix(0, began)) > slowWriteThreshold {
		return false
	}
	if c.owner.Load() != nil {
		return true
	}
	age := time.Since(c.acceptedAt)
	allowance := anonymousBurstBytes + int64(age.Seconds()*anonymousBytesPerSec)
	return c.anonymousBytesRead < allowance
}

// Write implements net.Conn.
func (c *Connection) Write(b []byte) (int, error) {
	c.writeStartNs.Store(time.Now().UnixNano())
	defer c.writeStartNs.Store(0)
	return c.Conn.Write(b)
}

// stalled reports whether a write or an answer has made no progress since the given time.
func (c *Connection) stalled(since time.Time) bool {
	if began := c.writeStartNs.Load(); began != 0 && time.Unix(0, began).Before(since) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for a := range c.mu.answers {
		if a.lastProgress.Before(since) {
			return true
		}
	}
	return false
}
