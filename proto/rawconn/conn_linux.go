//go:build !race

package rawconn

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// rawBytesMax is the largest buffer for a raw call. The runtime cannot interrupt such a call, so it must be short.
const rawBytesMax = 64 << 10

// monitorSleepMax is how long the runtime's monitor may sleep after a raw call. It is about two of the runtime's time slices.
const monitorSleepMax = 20 * time.Millisecond

// Group is a set of connections that share the duty to wake the runtime's monitor. The zero value is ready, and needs no closing.
type Group struct {
	timed atomic.Bool // a timer ends the monitor's sleep within monitorSleepMax
}

// Wrap returns a connection that behaves like c, also in its deadlines and errors. It returns c itself unless that is a
// *net.TCPConn. The result then has the methods of that type.
func (g *Group) Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return c // it is not open, which its first use reports
	}
	w := &conn{TCPConn: tcp, socket: socket}
	w.in.group, w.out.group = g, g
	w.in.try, w.out.try = w.in.read, w.out.write
	return w
}

type conn struct {
	*net.TCPConn
	socket  syscall.RawConn
	in, out transfer
}

// transfer is a read or write in progress. A closure with this state would be allocated for each call.
type transfer struct {
	group *Group                       // immutable
	try   func(fd uintptr) (done bool) // read or write; immutable

	mu    sync.Mutex // held during the whole transfer
	b     []byte
	n     int
	errno syscall.Errno
}

func (t *transfer) read(fd uintptr) bool {
	t.n, t.errno = t.group.call(syscall.SYS_READ, fd, t.b)
	return t.errno != syscall.EAGAIN
}

func (t *transfer) write(fd uintptr) bool {
	for t.errno = 0; t.n < len(t.b) && t.errno == 0; {
		var n int
		n, t.errno = t.group.call(syscall.SYS_WRITE, fd, t.b[t.n:])
		t.n += n
	}
	return t.errno != syscall.EAGAIN
}

func (g *Group) call(trap, fd uintptr, b []byte) (int, syscall.Errno) {
	for {
		var n uintptr
		var errno syscall.Errno
		if g.timed.Load() || g.timed.Swap(true) {
			n, _, errno = syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
		} else {
			time.AfterFunc(monitorSleepMax, func() { g.timed.Store(false) }) // first, so that the woken monitor sees it
			n, _, errno = syscall.Syscall(trap, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
		}
		if errno == 0 {
			return int(n), 0
		} else if errno != syscall.EINTR {
			return 0, errno
		}
	}
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 || len(b) > rawBytesMax {
		return c.TCPConn.Read(b)
	}
	t := &c.in
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b, t.n, t.errno = b, 0, 0
	err := c.socket.Read(t.try)
	if t.b = nil; err == nil && t.errno == 0 && t.n == 0 {
		return 0, io.EOF
	}
	return t.n, c.failure("read", err, t.errno)
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	if len(b) == 0 || len(b) > rawBytesMax {
		return c.TCPConn.Write(b)
	}
	t := &c.out
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b, t.n, t.errno = b, 0, 0
	err := c.socket.Write(t.try)
	t.b = nil
	return t.n, c.failure("write", err, t.errno)
}

// failure returns the error that package net would return, or nil. waitErr is that of the network poller.
func (c *conn) failure(op string, waitErr error, errno syscall.Errno) error {
	cause := waitErr
	switch {
	case waitErr != nil:
		if raw, ok := errors.AsType[*net.OpError](waitErr); ok {
			cause = raw.Err
		}
	case errno != 0:
		cause = os.NewSyscallError(op, errno)
	default:
		return nil
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: cause}
}
