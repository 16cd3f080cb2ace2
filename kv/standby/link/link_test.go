package link_test

import (
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/kv/standby/link"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newNode(ca *authority.Authority, cluster byte, secret string, guests peering.Guests) (*peering.Handshaker, *vipkvpb.Site) {
	key, m := must(authority.ParseKey(must(authority.NewKey()))), authority.Member{Cluster: [16]byte{cluster}, Node: 1, Store: 1, CertificateNumber: 1}
	id := peering.Identity{Member: m, Key: key, Authority: must(x509.ParseCertificate(ca.Certificate())),
		Certificate: must(x509.ParseCertificate(must(ca.SignMember(must(authority.PublicKey(key)), m))))}
	return peering.New(peering.Config{Identity: id, Secrets: [][]byte{[]byte(secret)}, Guests: guests}),
		&vipkvpb.Site{ClusterId: hex.EncodeToString(m.Cluster[:]), Authority: ca.Certificate()}
}

func TestOnlyThePeerCallsAndOnlyTheLink(t *testing.T) {
	ctx, westCA, server := t.Context(), must(authority.New()), new(link.Server)
	handshaker, east := newNode(must(authority.New()), 1, "keyfile", server)
	_, west := newNode(westCA, 2, "keyfile", nil)
	port, members := must(net.Listen("tcp", "127.0.0.1:0")), grpc.NewServer(grpc.Creds(handshaker.Server()))
	east.Addresses = []string{port.Addr().String()}
	internalpb.RegisterPairMemberServer(members, internalpb.UnimplementedPairMemberServer{})
	var unpaired atomic.Bool
	var eastRevoked, westRevoked atomic.Uint64
	var servers sync.WaitGroup
	t.Cleanup(servers.Wait)
	defer members.Stop()
	servers.Go(func() { _ = members.Serve(port) })
	servers.Go(func() {
		_ = server.Run(ctx, func(context.Context) (*internalpb.PeerRecord, error) {
			if unpaired.Load() {
				return nil, errors.New("not paired")
			}
			return &internalpb.PeerRecord{Peer: west, Revoked: map[uint64]uint64{1: westRevoked.Load()}}, nil
		}, internalpb.UnimplementedLinkServer{})
	})
	connect := func(ca *authority.Authority, cluster byte, secret string) *link.Client {
		h, _ := newNode(ca, cluster, secret, nil)
		tcp := func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		c := link.NewClient(link.Dialer{Connect: tcp, Handshake: h.CallAsGuest}, func(context.Context) (*internalpb.PeerRecord, error) {
			return &internalpb.PeerRecord{Peer: east, Revoked: map[uint64]uint64{1: eastRevoked.Load()}}, nil
		})
		t.Cleanup(c.Close)
		return c
	}
	expect := func(c *link.Client, method, want string) {
		t.Helper()
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		got := "is starting"
		for strings.Contains(got, "is starting") {
			got = c.Invoke(limited, method, new(internalpb.Empty), new(internalpb.Empty)).Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	const greet = internalpb.Link_Greet_FullMethodName
	peer := connect(westCA, 2, "keyfile")
	expect(peer, greet, "method Greet not implemented")
	expect(peer, internalpb.PairMember_Refresh_FullMethodName, "unknown service")
	expect(connect(must(authority.New()), 2, "keyfile"), greet, "not in the paired cluster")
	expect(connect(westCA, 3, "keyfile"), greet, "a recovery or a copy")
	expect(connect(westCA, 2, "another"), greet, "no root key in common")
	eastRevoked.Store(1)
	expect(connect(westCA, 2, "keyfile"), greet, "node 1 was removed")
	eastRevoked.Store(0)
	westRevoked.Store(1)
	expect(peer, greet, "node 1 was removed")
	expect(connect(westCA, 2, "keyfile"), greet, "node 1 was removed")
	unpaired.Store(true)
	expect(peer, greet, "not paired")
}

// The network may fail between a guest's admission and its first bytes of HTTP/2. Run cannot end while it waits for those.
func TestOnlyASilentGuestIsDropped(t *testing.T) {
	const prefaceAndSettings = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	for _, silent := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			server := new(link.Server)
			host, _ := newNode(must(authority.New()), 1, "keyfile", server)
			guest, west := newNode(must(authority.New()), 2, "keyfile", nil)
			go func() {
				_ = server.Run(t.Context(), func(context.Context) (*internalpb.PeerRecord, error) {
					return &internalpb.PeerRecord{Peer: west}, nil
				}, internalpb.UnimplementedLinkServer{})
			}()
			synctest.Wait()
			near, far := net.Pipe()
			defer near.Close()
			go func() { _, _, _ = host.Server().ServerHandshake(far) }()
			conn := must(guest.CallAsGuest(t.Context(), near, func(*x509.Certificate) error { return nil }))
			var dropped atomic.Bool
			go func() {
				_, _ = io.Copy(io.Discard, conn)
				dropped.Store(true)
			}()
			synctest.Wait()
			_ = far.SetDeadline(time.Time{}) // as the peer port's gRPC server does after the handshake
			if !silent {
				must(io.WriteString(conn, prefaceAndSettings))
			}
			if <-time.After(5 * time.Second); dropped.Load() != silent {
				t.Errorf("silent: %t, dropped: %t", silent, dropped.Load())
			}
		})
	}
}
