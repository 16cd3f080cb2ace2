package dial

import (
	"errors"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitUnacknowledged makes a TCP connection break when its data has not been acknowledged for the duration d.
func limitUnacknowledged(conn net.Conn, d time.Duration) error {
	tcp, ok := conn.(interface { // a *net.TCPConn, which package rawconn may have wrapped
		syscall.Conn
		SetNoDelay(bool) error
	})
	if !ok {
		return nil
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	closed := socket.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	})
	return errors.Join(closed, err)
}
