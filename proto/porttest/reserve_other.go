//go:build !linux

package porttest

import (
	"net"
	"testing"
)

// Reserve returns a loopback address with a port that is free now. Unlike on Linux, another program may take the port.
func Reserve(tb testing.TB) string {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	if err := l.Close(); err != nil {
		tb.Fatal(err)
	}
	return l.Addr().String()
}
