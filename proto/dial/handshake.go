package dial

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"
)

// handshake is the result of a handshake. As a net.Conn, it passes through gRPC from target.try to handedOver.
type handshake struct {
	net.Conn
	info credentials.AuthInfo
	err  error
}

// handedOver gives gRPC a handshake that is complete already. If gRPC made it, calls would wait for as long as it lasts.
type handedOver struct {
	credentials.TransportCredentials
}

// ClientHandshake implements credentials.TransportCredentials.
func (handedOver) ClientHandshake(_ context.Context, _ string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	h := conn.(*handshake)
	return h.Conn, h.info, nil
}

// Clone implements credentials.TransportCredentials.
func (h handedOver) Clone() credentials.TransportCredentials { return h }
