package peering

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/credential"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// gate admits all nodes but one.
type gate struct {
	refused proto.NodeID
	seen    chan Process
}

func (g gate) Admit(_ context.Context, who authority.Member, p Process) error {
	g.seen <- p
	if who.Node == g.refused {
		return Refuse("node %d was removed", who.Node)
	}
	return nil
}

func certificate(t *testing.T, der []byte, err error) *x509.Certificate {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func newAuthority(t *testing.T) *authority.Authority {
	t.Helper()
	a, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func config(t *testing.T, a *authority.Authority, m authority.Member) Config {
	t.Helper()
	der, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	key, err := authority.ParseKey(der)
	if err != nil {
		t.Fatal(err)
	}
	pub, err := authority.PublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := a.SignMember(pub, m)
	return Config{
		Identity: Identity{Member: m, Key: key, Certificate: certificate(t, signed, err),
			Authority: certificate(t, a.Certificate(), nil)},
		Secrets: [][]byte{[]byte("secret")},
		Self:    func() Process { return Process{Boot: [16]byte{byte(m.Node)}, Generation: 10 * uint64(m.Node)} },
		Gate:    gate{seen: make(chan Process, 100)}, JoinsMax: 1,
		Join: func(context.Context, string, *internalpb.JoinRequest) (*internalpb.JoinResponse, error) {
			return nil, errors.New("joining is not allowed")
		},
	}
}

// meet connects a caller to a server and returns the result of each side.
func meet(
	t *testing.T, server *Handshaker, call func(context.Context, net.Conn) error,
) (served Peer, callErr, serveErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		raw, err := l.Accept()
		if err != nil {
			serveErr = err
			return
		}
		_, served, serveErr = server.answer(raw)
		if serveErr != nil {
			_ = raw.Close()
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	raw, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	callErr = call(ctx, raw)
	_ = raw.Close()
	<-done
	return served, callErr, serveErr
}

func TestMembersMeet(t *testing.T) {
	a := newAuthority(t)
	one, two := config(t, a, authority.Member{Node: 1, Store: 1}), config(t, a, authority.Member{Node: 2, Store: 2})
	var called Peer
	served, err, serveErr := meet(t, New(one), func(ctx context.Context, raw net.Conn) (err error) {
		_, called, err = New(two).Call(ctx, raw, 1, internalpb.Purpose_TALK)
		return err
	})
	if err != nil || serveErr != nil {
		t.Fatal(err, serveErr)
	}
	if called.Member != one.Identity.Member || called.Process != one.Self() {
		t.Errorf("the caller met %+v", called)
	}
	if served.Member != two.Identity.Member || served.Process != two.Self() {
		t.Errorf("the server met %+v", served)
	}
}

// kept counts how often it is told that its caller is a member.
type kept struct {
	net.Conn
	times int
}

func (k *kept) Keep() { k.times++ }

// A listener that ends strangers' connections when it has too many learns which are members'.
func TestListenerIsToldWhoIsAMember(t *testing.T) {
	a, foreign := newAuthority(t), newAuthority(t)
	server := New(config(t, a, authority.Member{Node: 1, Store: 1}))
	for want, of := range []*authority.Authority{foreign, a} {
		caller, served := net.Pipe()
		done := make(chan struct{})
		go func() {
			defer close(done)
			_, _, _ = New(config(t, of, authority.Member{Node: 2, Store: 2})).Call(t.Context(), caller, 1, internalpb.Purpose_TALK)
		}()
		k := &kept{Conn: served}
		_, _, err := server.Server().ServerHandshake(k)
		_ = served.Close() // ends the call if it goes on
		<-done
		if k.times != want || (err == nil) != (want == 1) {
			t.Errorf("the listener was told %d times, want %d: %v", k.times, want, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	a, foreign := newAuthority(t), newAuthority(t)
	server := config(t, a, authority.Member{Node: 1, Store: 1})
	server.Gate = gate{refused: 3, seen: make(chan Process, 100)}
	for _, c := range []struct {
		name   string
		caller Config
		want   proto.NodeID // the node that the caller wants
		reason string
		asked  int // how often the server's gate was called
	}{
		{"another authority", config(t, foreign, authority.Member{Node: 2, Store: 2}), 0, "another authority", 0},
		{"another cluster", config(t, a, authority.Member{Cluster: [16]byte{9}, Node: 2, Store: 2}), 0, "different clusters", 0},
		{"another node at the address", config(t, a, authority.Member{Node: 2, Store: 2}), 7, "address of node 7", 0},
		{"a removed node", config(t, a, authority.Member{Node: 3, Store: 3}), 0, "node 3 was removed", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := len(server.Gate.(gate).seen)
			_, err, serveErr := meet(t, New(server), func(ctx context.Context, raw net.Conn) error {
				_, _, err := New(c.caller).Call(ctx, raw, c.want, internalpb.Purpose_TALK)
				return err
			})
			var refused *RefusedError
			if !errors.As(err, &refused) || !strings.Contains(refused.Reason, c.reason) {
				t.Errorf("the caller got %v", err)
			}
			if serveErr == nil {
				t.Error("the server let the caller in")
			}
			if asked := len(server.Gate.(gate).seen) - before; asked != c.asked {
				t.Errorf("the gate was asked %d times", asked)
			}
		})
	}
}

// The server refuses a caller without a certificate before gRPC sees the connection.
func TestCallerWithoutCertificate(t *testing.T) {
	server := config(t, newAuthority(t), authority.Member{Node: 1, Store: 1})
	_, err, serveErr := meet(t, New(server), func(ctx context.Context, raw net.Conn) error {
		conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true,
			NextProtos: []string{alpnProtocol}})
		if err := conn.HandshakeContext(ctx); err != nil {
			return err
		}
		_, err := exchange(conn, server.Secrets, &internalpb.Hello{Process: encodeProcess(Process{})})
		return err
	})
	var refused *RefusedError
	if !errors.As(err, &refused) || serveErr == nil {
		t.Errorf("caller %v, server %v", err, serveErr)
	}
}

func TestJoin(t *testing.T) {
	a := newAuthority(t)
	server := config(t, a, authority.Member{Node: 1, Store: 1})
	tokens := make(chan string, 10)
	server.Join = func(_ context.Context, token string, r *internalpb.JoinRequest) (*internalpb.JoinResponse, error) {
		tokens <- token
		return &internalpb.JoinResponse{NodeId: 5, Certificate: r.PublicKey, ClusterId: make([]byte, 16),
			Authority: a.Certificate()}, nil
	}
	joiner := config(t, a, authority.Member{})
	own, err := authority.PublicKey(joiner.Identity.Key)
	if err != nil {
		t.Fatal(err)
	}
	join := func(fingerprint string) (resp *internalpb.JoinResponse, err error) {
		_, err, _ = meet(t, New(server), func(ctx context.Context, raw net.Conn) (err error) {
			resp, err = Join(ctx, raw,
				Joiner{Fingerprint: fingerprint, Key: joiner.Identity.Key, Secrets: joiner.Secrets},
				&internalpb.Hello{Token: "secret", Join: &internalpb.JoinRequest{PublicKey: []byte("key")}})
			return err
		})
		return resp, err
	}
	root := server.Identity.Authority
	// The server uses the key that TLS has proved, not the one in the request.
	if resp, err := join(credential.Fingerprint(root)); err != nil || resp.NodeId != 5 ||
		!bytes.Equal(resp.Certificate, own) {
		t.Fatalf("got %v, %v", resp, err)
	}
	if got := <-tokens; got != "secret" {
		t.Errorf("token %q", got)
	}
	// A node of another cluster than the token's never sees the token.
	if _, err := join(strings.Repeat("0", credential.FingerprintLength)); err == nil || len(tokens) != 0 {
		t.Errorf("another cluster got %d tokens: %v", len(tokens), err)
	}
}

// A member certificate was enough to read all tenants' data and the authority's key.
func TestCertificateWithoutTheKeyfile(t *testing.T) {
	a := newAuthority(t)
	server := config(t, a, authority.Member{Node: 1, Store: 1})
	thief := config(t, a, authority.Member{Node: 2, Store: 2})
	thief.Secrets = [][]byte{[]byte("guess"), nil}
	for _, purpose := range []internalpb.Purpose{internalpb.Purpose_TALK, internalpb.Purpose_PROBE} {
		_, err, serveErr := meet(t, New(server), func(ctx context.Context, raw net.Conn) error {
			_, _, err := New(thief).Call(ctx, raw, 0, purpose)
			return err
		})
		var refused *RefusedError
		// Otherwise a removed node could keep the caller from starting with its old certificate.
		if !errors.As(err, &refused) || !strings.Contains(refused.Reason, "keyfile") || refused.ByPeer || serveErr == nil {
			t.Errorf("%v: caller %v, server %v", purpose, err, serveErr)
		}
	}
}

func TestProbeIsAnsweredWithoutTheGate(t *testing.T) {
	a := newAuthority(t)
	server := config(t, a, authority.Member{Node: 1, Store: 1})
	server.Gate = gate{refused: 2, seen: make(chan Process, 100)}
	var found Peer
	_, err, serveErr := meet(t, New(server), func(ctx context.Context, raw net.Conn) (err error) {
		caller := New(config(t, a, authority.Member{Node: 2, Store: 2}))
		_, found, err = caller.Call(ctx, raw, 1, internalpb.Purpose_PROBE)
		return err
	})
	if err != nil || found.Process != server.Self() || !errors.Is(serveErr, errHandshakeOnly) {
		t.Errorf("found %+v, %v; server %v", found, err, serveErr)
	}
}

// While a root key is replaced, some nodes have the old key, some both, and some only the new one. Two nodes accept
// each other if they have one in common. A thief of the old key is refused by nodes without it.
func TestRootKeyIsReplacedNodeByNode(t *testing.T) {
	a := newAuthority(t)
	keys := map[string][][]byte{
		"old": {[]byte("old")}, "both": {[]byte("old"), []byte("new")}, "turned": {[]byte("new"), []byte("old")},
		"new": {[]byte("new")}, "none": nil,
	}
	for server, of := range keys {
		for caller, with := range keys {
			one, two := config(t, a, authority.Member{Node: 1, Store: 1}), config(t, a, authority.Member{Node: 2, Store: 2})
			one.Secrets, two.Secrets = of, with
			_, err, serveErr := meet(t, New(one), func(ctx context.Context, raw net.Conn) error {
				_, _, err := New(two).Call(ctx, raw, 1, internalpb.Purpose_TALK)
				return err
			})
			common := len(of) > 0 && len(with) > 0 && (len(of)+len(with) > 2 || server == caller)
			if common != (err == nil) || common != (serveErr == nil) {
				t.Errorf("%s calls %s: %v; %v", caller, server, err, serveErr)
			}
		}
	}
}

// When too many nodes joined at once, the server's handshake returned neither a connection nor an error.
func TestRefusedJoinIsNoConnection(t *testing.T) {
	cfg := config(t, newAuthority(t), authority.Member{Node: 1, Store: 1})
	server := New(cfg)
	server.joinSlots <- struct{}{} // another node is joining
	as := Joiner{Fingerprint: credential.Fingerprint(cfg.Identity.Authority), Key: cfg.Identity.Key,
		Secrets: cfg.Secrets}
	_, err, serveErr := meet(t, server, func(ctx context.Context, raw net.Conn) error {
		_, err := Join(ctx, raw, as, &internalpb.Hello{Join: &internalpb.JoinRequest{}})
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "too many") || !errors.Is(serveErr, errHandshakeOnly) {
		t.Errorf("caller %v, server %v", err, serveErr)
	}
}

func TestUnprovedKeyIsNotCertified(t *testing.T) {
	server := config(t, newAuthority(t), authority.Member{Node: 1, Store: 1})
	keys := make(chan []byte, 1)
	server.Join = func(_ context.Context, _ string, r *internalpb.JoinRequest) (*internalpb.JoinResponse, error) {
		keys <- r.PublicKey
		return &internalpb.JoinResponse{}, nil
	}
	_, err, _ := meet(t, New(server), func(ctx context.Context, raw net.Conn) error {
		conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true,
			NextProtos: []string{alpnProtocol}})
		if err := conn.HandshakeContext(ctx); err != nil {
			return err
		}
		_, err := exchange(conn, server.Secrets,
			&internalpb.Hello{Join: &internalpb.JoinRequest{PublicKey: []byte("key")}})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if key := <-keys; len(key) > 0 {
		t.Errorf("a caller without a certificate may join with the key %q", key)
	}
}
