package dial

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
)

// doublingsMax bounds the limit for a handshake: 16 times tryTimeout.
const doublingsMax = 4

// limitedHandshake bounds the handshakes of one gRPC connection. The limit begins at tryTimeout, so that a node that
// accepts connections but hangs delays calls no longer than a dead one. It doubles after each timeout, so that a slow
// link gets the time it needs. A handshake that was faster than tryTimeout resets it.
type limitedHandshake struct {
	credentials.TransportCredentials
	doublings *atomic.Int32
}

// ClientHandshake implements credentials.TransportCredentials.
func (h limitedHandshake) ClientHandshake(
	ctx context.Context, serverName string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	began, doublings := time.Now(), h.doublings.Load()
	ctx, cancel := context.WithTimeout(ctx, tryTimeout<<doublings)
	defer cancel()
	conn, info, err := h.TransportCredentials.ClientHandshake(ctx, serverName, raw)
	switch {
	case err != nil && ctx.Err() != nil:
		h.doublings.Store(min(doublings+1, doublingsMax))
	case err == nil && time.Since(began) < tryTimeout:
		h.doublings.Store(0)
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (h limitedHandshake) Clone() credentials.TransportCredentials {
	return limitedHandshake{h.TransportCredentials.Clone(), h.doublings}
}
