// Package link carries the calls between the two clusters of a pair, on their peer ports.
//
// Both sides present their member certificates in a TLS 1.3 handshake, and prove that they have the keyfile (package
// kv/node/peering). Each accepts only the authority and the cluster id in its PeerRecord, and no certificate that is revoked
// there. A Server offers nothing but the service Link, and checks the record again for each call, so unpairing also ends the
// use of open connections.
//
// To test: go test ./chaos/suite/standby/pairs.
package link

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	messageBytesMax = 64 << 20
	// windowBytes lets a call send 160 MB/s at a round trip of 100 ms.
	windowBytes = 16 << 20
	callsMax    = 64 // in progress on one connection
	// admitTimeout is how long a node may fail to read the PeerRecord before it counts as cut off. It outlasts an election.
	admitTimeout = 3 * time.Second
	// admitPause is the time between two checks during a call.
	admitPause = time.Second
	// handlerTimeout bounds the work on a call without a deadline, but not the transfer of its answer.
	handlerTimeout = 30 * time.Second
	// pingTimeout is long, because on a narrow link a ping waits behind megabytes of answers.
	pingTimeout = 10 * time.Minute
)

// PeerFunc returns the cluster's peer, or the reason why it has none.
type PeerFunc func(context.Context) (*internalpb.PeerRecord, error)

// checkMember fails unless a certificate is the valid one of a node of the peer.
func checkMember(record *internalpb.PeerRecord, certificate *x509.Certificate) error {
	site := record.Peer
	root, err := x509.ParseCertificate(site.Authority)
	if err != nil {
		return err
	}
	switch m, err := authority.MemberOf(certificate, root); {
	case err != nil:
		return fmt.Errorf("the other node is not in the paired cluster %s", site.Name)
	case hex.EncodeToString(m.Cluster[:]) != site.ClusterId:
		return fmt.Errorf("the other node is in a recovery or a copy of %s; to pair with that, repeat `vipkv standby pair`", site.Name)
	case m.CertificateNumber <= record.Revoked[uint64(m.Node)]:
		return fmt.Errorf("node %d was removed from %s, or was given a newer certificate", m.Node, site.Name)
	}
	return nil
}

// Server serves the peer's calls. It implements peering.Guests. Its zero value refuses all callers until Run is called.
type Server struct {
	running atomic.Pointer[listener]
}

// Run serves until ctx ends.
func (s *Server) Run(ctx context.Context, site PeerFunc, service internalpb.LinkServer) error {
	server := grpc.NewServer(grpc.UnaryInterceptor(s.intercept), grpc.MaxRecvMsgSize(messageBytesMax),
		grpc.MaxConcurrentStreams(callsMax), grpc.WaitForHandlers(true), grpc.ConnectionTimeout(dialTimeout),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 20 * time.Second, Timeout: pingTimeout}))
	internalpb.RegisterLinkServer(server, service)
	l := &listener{site: site, conns: make(chan net.Conn), closed: make(chan struct{})}
	s.running.Store(l)
	defer context.AfterFunc(ctx, server.Stop)()
	return server.Serve(l)
}

// intercept admits the caller before and during a call. So a node that is cut off from its cluster soon answers Unavailable,
// wherever the handler waits.
func (s *Server) intercept(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, handlerTimeout)
		defer cancel()
	}
	from, _ := peer.FromContext(ctx)
	certificate := from.Addr.(guestAddr).certificate
	if err := s.Admit(ctx, certificate); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	var checking sync.WaitGroup
	defer checking.Wait()
	admitted, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	checking.Go(func() {
		for admitted.Err() == nil && (wait.Real{}).Sleep(admitted, admitPause) == nil {
			if err := s.Admit(admitted, certificate); err != nil {
				cancel(err)
			}
		}
	})
	resp, err := handler(admitted, req)
	switch {
	case admitted.Err() != nil && ctx.Err() == nil:
		return nil, status.Error(codes.Unavailable, context.Cause(admitted).Error())
	case err != nil: // without details, which the caller would apply to its own ranges
		st := status.Convert(rpcerr.Encode(err))
		return nil, status.Error(st.Code(), st.Message())
	}
	return resp, nil
}

// Admit implements peering.Guests.
func (s *Server) Admit(ctx context.Context, certificate *x509.Certificate) error {
	l := s.running.Load()
	if l == nil {
		return errors.New("the node is starting")
	}
	ctx, cancel := context.WithTimeout(ctx, admitTimeout)
	defer cancel()
	site, err := l.site(ctx)
	if err != nil {
		return errors.New(status.Convert(err).Message())
	}
	return checkMember(site, certificate)
}

// Serve implements peering.Guests.
func (s *Server) Serve(conn *tls.Conn) {
	l := s.running.Load()
	select {
	case l.conns <- &guestConn{Conn: conn}:
	case <-l.closed:
		_ = conn.NetConn().Close() // the node is stopping
	}
}

// guestConn passes the caller's certificate to the calls on a connection, as a part of its address.
type guestConn struct {
	*tls.Conn
	expiry *time.Timer
}

// SetDeadline closes the connection at the deadline. gRPC calls it only around its handshake, from one goroutine. An ordinary
// deadline would not hold: the peer port's server clears it at any moment after it has handed the connection over.
func (c *guestConn) SetDeadline(at time.Time) error {
	if c.expiry != nil {
		c.expiry.Stop()
	}
	if !at.IsZero() {
		c.expiry = time.AfterFunc(time.Until(at), func() { _ = c.NetConn().Close() })
	}
	return nil
}

type guestAddr struct {
	net.Addr
	certificate *x509.Certificate
}

func (c *guestConn) RemoteAddr() net.Addr {
	return guestAddr{c.Conn.RemoteAddr(), c.ConnectionState().PeerCertificates[0]}
}

// listener passes admitted connections to gRPC.
type listener struct {
	site   PeerFunc
	conns  chan net.Conn // unbuffered
	once   sync.Once
	closed chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *listener) Addr() net.Addr { return &net.TCPAddr{} }
