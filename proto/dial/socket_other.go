//go:build !linux

package dial

import (
	"net"
	"time"
)

// limitUnacknowledged does nothing, because only Linux has the option. Keepalive pings notice a dead network instead.
func limitUnacknowledged(net.Conn, time.Duration) error { return nil }
