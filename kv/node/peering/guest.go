package peering

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// guestProtocol is the ALPN name of a connection from a node of the paired cluster.
const guestProtocol = "vipkv-standby"

// Guests takes the connections of the paired cluster's nodes. These prove their own member certificates and the keyfile, and
// never reach the gRPC server for members.
type Guests interface {
	// Admit returns nil if the certificate is that of a node of the paired cluster.
	Admit(ctx context.Context, certificate *x509.Certificate) error
	// Serve takes over an admitted connection. It does not block for long.
	Serve(conn *tls.Conn)
}

// CallAsGuest performs the caller's side of the handshake with a node of the paired cluster. admit checks that node's
// certificate.
func (h *Handshaker) CallAsGuest(ctx context.Context, raw net.Conn, admit func(*x509.Certificate) error) (net.Conn, error) {
	config := h.cfg.Identity.tlsConfig()
	config.NextProtos = []string{guestProtocol}
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS, which needs the peer port of a node: %w", err)
	}
	defer closeOnCancel(ctx, raw)()
	if err := admit(conn.ConnectionState().PeerCertificates[0]); err != nil {
		return nil, err
	}
	if _, err := exchange(conn, h.cfg.Secrets, &internalpb.Hello{}); err != nil {
		return nil, err
	}
	return conn, nil
}

// answerGuest completes the handshake with a caller that has proved the keyfile. Its result tells gRPC to leave an admitted
// connection alone.
func (h *Handshaker) answerGuest(ctx context.Context, conn *tls.Conn) error {
	refusal := Refuse("the other node presented no certificate, or this node takes no calls of other clusters")
	if certificates := conn.ConnectionState().PeerCertificates; len(certificates) > 0 && h.cfg.Guests != nil {
		refusal = h.cfg.Guests.Admit(ctx, certificates[0])
	}
	if err := errors.Join(refusal, h.sendWelcome(conn, &internalpb.Welcome{}, refusal)); err != nil {
		return err
	}
	if k, ok := conn.NetConn().(interface{ Keep() }); ok {
		k.Keep()
	}
	h.cfg.Guests.Serve(conn)
	return credentials.ErrConnDispatched
}
