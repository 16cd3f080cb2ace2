package node

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/kv/gateway/admission"
)

// door is a listener for a server that starts later. A node listens on its ports first, and may then wait a long time
// before it belongs to a cluster. Until open is called, the door passes connections to its greeter function, which
// closes them by default. The door also limits the number of connections. A connection that has not authenticated yet
// is called a stranger. At the limit, a stranger is closed to make room for a new connection.
type door struct {
	net.Listener
	limit int           // maximum number of open connections; see admit
	conns chan accepted // unbuffered
	greet atomic.Pointer[func(net.Conn)]

	mu struct {
		sync.Mutex
		count     int                    // open connections, including strangers
		strangers map[string][]*doorConn // unauthenticated, by remote address, oldest first
	}

	once   sync.Once
	closed chan struct{}
}

type accepted struct {
	conn net.Conn
	err  error
}

// newDoor returns a door that is not open yet. limit is the maximum number of connections. Its goroutine ends when the
// listener is closed.
func newDoor(l net.Listener, limit int) *door {
	d := &door{Listener: l, limit: limit, conns: make(chan accepted), closed: make(chan struct{})}
	d.mu.strangers = map[string][]*doorConn{}
	d.setGreeter(func(c net.Conn) { _ = c.Close() })
	go d.run()
	return d
}

// setGreeter sets the function that gets all connections until the door is opened. It must not block for long.
func (d *door) setGreeter(greet func(net.Conn)) { d.greet.Store(&greet) }

// open passes connections to the server from now on.
func (d *door) open() { d.greet.Store(nil) }

func (d *door) run() {
	for {
		c, err := d.Listener.Accept()
		if err == nil {
			if c = d.admit(c); c == nil {
				continue
			}
		}
		if greet := d.greet.Load(); greet != nil && err == nil {
			go (*greet)(c)
			continue
		}
		select {
		case d.conns <- accepted{c, err}:
		case <-d.closed:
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

// admit counts a connection until it is closed. When the door is full, admit closes an unauthenticated connection to
// make room: the oldest from the address with the most strangers. So a flood from some addresses does not keep out
// callers from others. If there is no stranger, admit closes the new connection and returns nil.
func (d *door) admit(c net.Conn) net.Conn {
	n := &doorConn{Conn: c, door: d, address: admission.AddressOf(c.RemoteAddr())}
	d.mu.Lock()
	var victim *doorConn
	if d.mu.count >= d.limit {
		if victim = d.evictionVictimLocked(); victim == nil {
			d.mu.Unlock()
			_ = c.Close() // nothing was sent on it
			return nil
		}
	}
	d.mu.count++
	d.mu.strangers[n.address] = append(d.mu.strangers[n.address], n)
	d.mu.Unlock()
	if victim != nil {
		_ = victim.Close() // best effort
	}
	return n
}

// evictionVictimLocked returns the unauthenticated connection that admit should evict, or nil if there is none.
func (d *door) evictionVictimLocked() *doorConn {
	var most []*doorConn
	for _, of := range d.mu.strangers {
		if len(of) > len(most) {
			most = of
		}
	}
	if len(most) == 0 {
		return nil
	}
	return most[0]
}

// doorConn is an open connection of a door. It counts as unauthenticated until Keep is called.
type doorConn struct {
	net.Conn
	door    *door
	address string
	once    sync.Once
}

// Keep records that the caller has authenticated. From now on its connection is never closed to make room for another.
func (g *doorConn) Keep() {
	g.door.mu.Lock()
	defer g.door.mu.Unlock()
	g.removeStrangerLocked()
}

func (g *doorConn) removeStrangerLocked() {
	strangers := g.door.mu.strangers
	left := slices.DeleteFunc(strangers[g.address], func(other *doorConn) bool { return other == g })
	if strangers[g.address] = left; len(left) == 0 {
		delete(strangers, g.address)
	}
}

// Close implements net.Conn.
func (g *doorConn) Close() error {
	g.once.Do(func() {
		g.door.mu.Lock()
		defer g.door.mu.Unlock()
		g.removeStrangerLocked()
		g.door.mu.count--
	})
	return g.Conn.Close()
}

// connectionsMax returns how many connections a port may hold: a quarter of the process's file descriptors. The store
// needs descriptors too, and fails if it cannot open a file.
func connectionsMax() int {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return 256
	}
	return int(min(files.Cur/4, 1<<20))
}

// Accept implements net.Listener.
func (d *door) Accept() (net.Conn, error) {
	select {
	case a := <-d.conns:
		return a.conn, a.err
	case <-d.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (d *door) Close() error {
	d.once.Do(func() { close(d.closed) })
	return d.Listener.Close()
}

// ListenError reports that the node cannot listen on an address.
type ListenError struct {
	Address string
	Err     error
}

func (e *ListenError) Error() string { return fmt.Sprintf("listen on %s: %v", e.Address, e.Err) }

func (e *ListenError) Unwrap() error { return e.Err }
