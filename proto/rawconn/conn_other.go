//go:build !linux || race

package rawconn

import "net"

// Group is a set of connections. The zero value is ready.
type Group struct{}

// Wrap returns c. Only Linux has stable raw system calls, and the race detector learns from the ordinary ones that a write
// precedes its read.
func (*Group) Wrap(c net.Conn) net.Conn { return c }
