package porttest

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// Reserve returns a loopback address whose port is reserved until the test ends. The kernel does not choose this port
// for other sockets, but a server can listen on it by number. While no server listens, connections are refused.
func Reserve(tb testing.TB) string {
	tb.Helper()
	// The reservation is a socket that is bound to the port but does not listen. A server can still listen on that port,
	// because both this socket and net.Listen set SO_REUSEADDR.
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = unix.Close(s) }) // the socket has no data to lose
	if err := unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		tb.Fatal(err)
	}
	if err := unix.Bind(s, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		tb.Fatal(err)
	}
	name, err := unix.Getsockname(s)
	if err != nil {
		tb.Fatal(err)
	}
	at := name.(*unix.SockaddrInet4)
	return (&net.TCPAddr{IP: at.Addr[:], Port: at.Port}).String()
}
