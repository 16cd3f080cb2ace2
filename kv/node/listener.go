package node

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/kv/gateway/admission"
)

// addressConnsMax bounds the anonymous connections of one address on a port, however many files the process may open. It is as
// many as all tenants may have, because the address may be a proxy.
const addressConnsMax = 8192

// listenToClients returns the listener for the server of a port for clients.
func (n *Node) listenToClients(port net.Listener) net.Listener {
	if !n.cfg.Plaintext {
		port = n.pacer.Listen(port)
	}
	return n.admission.Listen(port)
}

// cpuTime returns how much CPU the process has used.
func cpuTime() time.Duration {
	var used unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &used) // fails only for invalid arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// portListener accepts the connections on one of the node's ports, even before the port's server runs. A node listens
// on its ports first, and may then wait a long time before it belongs to a cluster. Until open is called, connections
// go to a greeter function, which by default closes them.
//
// portListener also limits the number of connections. A connection is anonymous until it has authenticated. At the
// limit, an anonymous connection is closed to make room for a new connection.
type portListener struct {
	net.Listener
	limit int                            // maximum number of open connections; see admit
	conns chan accepted                  // unbuffered; passes connections from run to Accept
	greet atomic.Pointer[func(net.Conn)] // the greeter; nil after open

	mu struct {
		sync.Mutex
		count     int                    // open connections, including anonymous ones
		anonymous map[string][]*portConn // anonymous connections by remote address, oldest first
	}

	once   sync.Once
	closed chan struct{} // closed by Close
}

// accepted is the result of one call of the wrapped listener's Accept.
type accepted struct {
	conn net.Conn
	err  error
}

// newPortListener wraps l, and starts a goroutine that accepts connections until the listener is closed. limit is the
// maximum number of connections.
func newPortListener(l net.Listener, limit int) *portListener {
	p := &portListener{Listener: l, limit: limit, conns: make(chan accepted),
		closed: make(chan struct{})}
	p.mu.anonymous = map[string][]*portConn{}
	p.setGreeter(func(c net.Conn) { _ = c.Close() })
	go p.run()
	return p
}

// setGreeter sets the function that gets all connections until open is called. That function must not block for long.
func (p *portListener) setGreeter(greet func(net.Conn)) { p.greet.Store(&greet) }

// open passes connections to the server from now on.
func (p *portListener) open() { p.greet.Store(nil) }

// run accepts connections and passes each to the greeter or to Accept. It ends when the listener is closed or fails
// permanently.
func (p *portListener) run() {
	for {
		c, err := p.Listener.Accept()
		if err == nil {
			if c = p.admit(c); c == nil {
				continue
			}
		}
		if greet := p.greet.Load(); greet != nil && err == nil {
			go (*greet)(c)
			continue
		}
		select {
		case p.conns <- accepted{c, err}:
		case <-p.closed:
			if c != nil {
				_ = c.Close()
			}
			return
		}
		var temporary interface{ Temporary() bool }
		if err != nil && (!errors.As(err, &temporary) || !temporary.Temporary()) {
			return
		}
	}
}

// admit adds a new connection to the count of open connections. At the limit, it makes room by closing an anonymous
// connection: the oldest one from the address that has the most anonymous connections. So a flood from some addresses
// does not lock out callers from other addresses. If no connection is anonymous, admit closes the new connection and
// returns nil.
func (p *portListener) admit(c net.Conn) net.Conn {
	conn := &portConn{Conn: c, listener: p, address: admission.AddressOf(c.RemoteAddr())}
	p.mu.Lock()
	var victim *portConn
	if p.mu.count >= p.limit || len(p.mu.anonymous[conn.address]) >= addressConnsMax {
		if victim = p.evictionVictimLocked(); victim == nil {
			p.mu.Unlock()
			_ = c.Close() // nothing was sent on it
			return nil
		}
	}
	p.mu.count++
	p.mu.anonymous[conn.address] = append(p.mu.anonymous[conn.address], conn)
	p.mu.Unlock()
	if victim != nil {
		_ = victim.Close() // best effort
	}
	return conn
}

// evictionVictimLocked returns the anonymous connection that admit should evict, or nil if there is none.
func (p *portListener) evictionVictimLocked() *portConn {
	var most []*portConn
	for _, conns := range p.mu.anonymous {
		if len(conns) > len(most) {
			most = conns
		}
	}
	if len(most) == 0 {
		return nil
	}
	return most[0]
}

// portConn is an open connection of a portListener. It counts as anonymous until Keep is called.
type portConn struct {
	net.Conn
	listener *portListener
	address  string
	once     sync.Once
}

// Keep records that the caller has authenticated. From now on its connection is never closed to make room for another.
func (c *portConn) Keep() {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	c.removeAnonymousLocked()
}

func (c *portConn) removeAnonymousLocked() {
	anonymous := c.listener.mu.anonymous
	left := slices.DeleteFunc(anonymous[c.address], func(other *portConn) bool { return other == c })
	if anonymous[c.address] = left; len(left) == 0 {
		delete(anonymous, c.address)
	}
}

// Close implements net.Conn.
func (c *portConn) Close() error {
	c.once.Do(func() {
		c.listener.mu.Lock()
		defer c.listener.mu.Unlock()
		c.removeAnonymousLocked()
		c.listener.mu.count--
	})
	return c.Conn.Close()
}

// connectionsMax returns how many connections a port may hold: a quarter of the process's file descriptors. The store
// needs descriptors too, and fails if it cannot open a file.
func connectionsMax() int {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return 256 // a quarter of the common limit of 1024
	}
	return int(min(files.Cur/4, 1<<20))
}

// Accept implements net.Listener.
func (p *portListener) Accept() (net.Conn, error) {
	select {
	case a := <-p.conns:
		return a.conn, a.err
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (p *portListener) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.Listener.Close()
}

// ListenError reports that the node cannot listen on an address.
type ListenError struct {
	Address string
	Err     error
}

func (e *ListenError) Error() string { return fmt.Sprintf("listen on %s: %v", e.Address, e.Err) }

func (e *ListenError) Unwrap() error { return e.Err }
