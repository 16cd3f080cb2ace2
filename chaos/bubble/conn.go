package bubble

import (
	"cmp"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection. Network.mu guards all its fields.
type conn struct {
	host          *Host
	peer          *conn // the other end
	in, out       *pipe // data to this end, and data from it
	local, remote *net.TCPAddr
	dialed        bool // this end has opened the connection

	err           error     // why this end no longer works; nil: it works
	pendingSince  time.Time // since when sent data is unacknowledged; zero: there is none
	readDeadline  time.Time
	writeDeadline time.Time
}

// pipe is one direction of a connection. Its reader and its writer both wait on cond.
type pipe struct {
	cond        *sync.Cond
	segments    []segment
	size        int       // bytes in segments, at most windowBytes
	lastArrival time.Time // arrival time of the newest segment
}

// segment is a piece of the byte stream. A segment with fin set marks the end of the stream.
type segment struct {
	data []byte
	at   time.Time // when it arrives
	fin  bool
}

func newPipe(n *Network) *pipe { return &pipe{cond: sync.NewCond(&n.mu)} }

// addLocked queues s. If necessary, it delays s so that the segments arrive in order.
func (p *pipe) addLocked(s segment) {
	if s.at.Before(p.lastArrival) {
		s.at = p.lastArrival
	}
	p.lastArrival = s.at
	p.segments = append(p.segments, s)
	p.size += len(s.data)
	p.wakeAtLocked(s.at)
}

// wakeAtLocked arranges that the pipe's waiting reader and writer wake up at the given time.
func (p *pipe) wakeAtLocked(at time.Time) {
	if d := time.Until(at); d > 0 {
		time.AfterFunc(d, p.cond.Broadcast) // fires once, so it need not be stopped
		return
	}
	p.cond.Broadcast()
}

// dropLocked removes all segments that have not arrived by now.
func (p *pipe) dropLocked(now time.Time) {
	for len(p.segments) > 0 && p.segments[len(p.segments)-1].at.After(now) {
		p.size -= len(p.segments[len(p.segments)-1].data)
		p.segments = p.segments[:len(p.segments)-1]
	}
}

// expired reports whether a deadline is set and has passed.
func expired(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		if c.err != nil {
			return 0, c.opError("read", c.err)
		}
		if expired(c.readDeadline) {
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		}
		if c.arrivedLocked() {
			return c.takeLocked(b)
		}
		c.in.cond.Wait()
	}
}

// arrivedLocked reports whether data can be read. Data whose arrival time is after a cut of the link is held back until
// the link is restored.
func (c *conn) arrivedLocked() bool {
	if len(c.in.segments) == 0 || time.Now().Before(c.in.segments[0].at) {
		return false
	}
	cutAt := c.host.net.linkLocked(c.peer.host.addr, c.host.addr).cutAt
	return cutAt.IsZero() || !c.in.segments[0].at.After(cutAt)
}

// takeLocked moves arrived data into b.
func (c *conn) takeLocked(b []byte) (int, error) {
	s := &c.in.segments[0]
	if s.fin {
		return 0, io.EOF
	}
	k := copy(b, s.data)
	s.data = s.data[k:]
	c.in.size -= k
	if len(s.data) == 0 {
		c.in.segments[0] = segment{}
		c.in.segments = c.in.segments[1:]
	}
	c.in.cond.Broadcast() // a writer may wait for room
	return k, nil
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (sent int, err error) {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		if c.err != nil {
			return sent, c.opError("write", c.err)
		}
		if expired(c.writeDeadline) {
			return sent, c.opError("write", os.ErrDeadlineExceeded)
		}
		if len(b) == 0 {
			return sent, nil
		}
		if !n.reachableLocked(c.host.addr, c.peer.host.addr) {
			c.startAckTimerLocked()
		} else if c.peer.err != nil {
			c.scheduleResetLocked()
			return sent + len(b), nil // the data has left this host; the reset comes later
		}
		if k := min(len(b), windowBytes-c.out.size); k > 0 {
			data := append([]byte(nil), b[:k]...)
			c.out.addLocked(segment{data: data, at: c.arrivalLocked(k)})
			c.countLocked(k)
			b, sent = b[k:], sent+k
			continue
		}
		c.out.cond.Wait()
	}
}

// startAckTimerLocked starts the timeout for unacknowledged data, unless that timeout is already running. If it
// expires, this end fails with ETIMEDOUT.
func (c *conn) startAckTimerLocked() {
	if !c.pendingSince.IsZero() {
		return
	}
	now := time.Now()
	c.pendingSince = now
	time.AfterFunc(userTimeout, func() { // fires once, so it need not be stopped
		c.host.net.mu.Lock()
		defer c.host.net.mu.Unlock()
		if c.pendingSince.Equal(now) {
			c.breakLocked(os.NewSyscallError("read", syscall.ETIMEDOUT))
		}
	})
}

// scheduleResetLocked resets this end after one round trip. This imitates TCP, where a host that receives data for a
// closed connection answers with a reset.
func (c *conn) scheduleResetLocked() {
	n, remote, local := c.host.net, c.peer.host.addr, c.host.addr
	at := n.arrivalLocked(local, remote).Add(n.linkLocked(remote, local).delay)
	if at.Before(c.in.lastArrival) { // the reset must not overtake data
		at = c.in.lastArrival
	}
	time.AfterFunc(time.Until(at), func() { // fires once, so it need not be stopped
		n.mu.Lock()
		defer n.mu.Unlock()
		c.resetLocked()
	})
}

// breakLocked makes all further reads and writes of c fail with err, without notifying the other end.
func (c *conn) breakLocked(err error) {
	c.err = cmp.Or(c.err, err)
	c.pendingSince = time.Time{}
	delete(c.host.net.conns, c)
	c.in.cond.Broadcast()
	c.out.cond.Broadcast()
}

// resetLocked breaks this end with ECONNRESET, as a TCP reset does.
func (c *conn) resetLocked() { c.breakLocked(syscall.ECONNRESET) }

// Close implements net.Conn. The other end reads the data in flight and then EOF; if it writes, it gets a reset.
func (c *conn) Close() error {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.err != nil {
		c.err = net.ErrClosed
		return nil
	}
	c.out.addLocked(segment{fin: true, at: n.arrivalLocked(c.host.addr, c.peer.host.addr)})
	c.breakLocked(net.ErrClosed)
	return nil
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // never fails
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	c.readDeadline = t
	c.in.wakeAtLocked(t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	c.writeDeadline = t
	c.out.wakeAtLocked(t)
	return nil
}
