package node

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// certWorld has the inputs of a node's certificate: the store, the cluster's authority, and the names.
type certWorld struct {
	t      *testing.T
	engine engine.Engine
	system *encryption.Domain
	signer *authority.Authority // nil: the placement driver is unreachable
	names  atomic.Pointer[[]string]
	signed atomic.Int64
	ahead  time.Duration // how far the signer's clock is ahead
}

func newCertWorld(t *testing.T) *certWorld {
	t.Helper()
	keyfile := filepath.Join(t.TempDir(), "keyfile")
	if err := encryption.CreateKeyfile(keyfile); err != nil {
		t.Fatal(err)
	}
	k, err := encryption.LoadKeyfile(keyfile)
	if err != nil {
		t.Fatal(err)
	}
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	w := &certWorld{t: t, engine: e}
	w.names.Store(&[]string{"127.0.0.1", "a.example"})
	if w.system, err = encryption.SystemDomain(k, encryption.Options{}); err != nil {
		t.Fatal(err)
	}
	if w.signer, err = authority.New(); err != nil {
		t.Fatal(err)
	}
	return w
}

// start opens the certificate as a starting node does.
func (w *certWorld) start() *serverCertificate {
	w.t.Helper()
	c := &serverCertificate{engine: w.engine, system: w.system, now: time.Now,
		log: slog.New(slog.DiscardHandler), names: func() ([]string, error) { return *w.names.Load(), nil },
		sign: func(ctx context.Context, publicKey []byte, names []string) ([][]byte, error) {
			if w.signer == nil {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			w.signed.Add(1)
			leaf, err := w.signer.SignServer(publicKey, names, time.Now().Add(w.ahead))
			return [][]byte{leaf, w.signer.Certificate()}, err
		},
		signers: func(context.Context) ([][]byte, error) {
			if w.signer == nil {
				return nil, errors.New("the system range has no leader")
			}
			return [][]byte{w.signer.Certificate()}, nil
		}}
	if err := c.open(); err != nil {
		w.t.Fatal(err)
	}
	return c
}

// handshake connects as a client with the authority as its only root.
func (w *certWorld) handshake(c *serverCertificate, host string) error {
	w.t.Helper()
	root, err := x509.ParseCertificate(w.signer.Certificate())
	if err != nil {
		w.t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(root)
	near, far := net.Pipe()
	defer near.Close()
	go func() {
		_ = tls.Server(far, c.tlsConfig()).Handshake() // the client's error is checked
		far.Close()
	}()
	return tls.Client(near, &tls.Config{RootCAs: pool, ServerName: host}).HandshakeContext(w.t.Context())
}

// A certificate signed by a clock that was 30 years ahead was presented for 30 years, even after restarts.
func TestServerCertificateOfAWrongClock(t *testing.T) {
	w := newCertWorld(t)
	w.ahead = 30 * 365 * 24 * time.Hour
	if err := w.start().renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.ahead = 0
	again := w.start()
	if err := again.renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := w.handshake(again, "a.example"); err != nil {
		t.Error(err)
	}
}

// During two months, a node always presents a valid certificate, with few renewals, and new names appear in it.
func TestServerCertificateIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCertWorld(t)
		c := w.start()
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.run(ctx) }()
		for range 60 {
			time.Sleep(24 * time.Hour)
			if err := w.handshake(c, "a.example"); err != nil {
				t.Fatalf("%v: %v", time.Now(), err)
			}
		}
		if n := w.signed.Load(); n < 3 || n > 5 {
			t.Errorf("%d certificates in 60 days", n)
		}
		w.names.Store(&[]string{"127.0.0.1", "b.example"})
		time.Sleep(2 * certificateCheckEvery)
		if err := errors.Join(w.handshake(c, "b.example"), w.handshake(c, "127.0.0.1")); err != nil {
			t.Error(err)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// A restarted node presents its stored certificate. If that has expired, handshakes wait for a new one, for a limited
// time.
func TestServerCertificateAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCertWorld(t)
		first := w.start()
		if err := first.renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		signer := w.signer
		w.signer = nil
		again := w.start()
		w.signer = signer
		if err := w.handshake(again, "a.example"); err != nil {
			t.Errorf("right after a restart: %v", err)
		}
		time.Sleep(authority.ServerLifetime + time.Hour)
		late := w.start()
		began := time.Now()
		if err := w.handshake(late, "a.example"); err == nil || time.Since(began) != certificateWait {
			t.Errorf("with an old certificate, after %v: %v", time.Since(began), err)
		}
		go func() {
			time.Sleep(time.Second)
			if err := late.renew(t.Context()); err != nil {
				t.Error(err)
			}
		}()
		if err := w.handshake(late, "a.example"); err != nil {
			t.Errorf("a handshake during the renewal: %v", err)
		}
	})
}

// A copy of the store does not hold the private key in clear.
func TestServerKeyIsSealed(t *testing.T) {
	w := newCertWorld(t)
	c := w.start()
	if err := c.renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	stored, err := w.engine.Get(keys.Store(certificateRecord))
	if err != nil {
		t.Fatal(err)
	}
	secret, err := c.current().PrivateKey.(*ecdsa.PrivateKey).Bytes()
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(stored, secret) || !bytes.Contains(stored, c.current().Certificate[0]) {
		t.Errorf("the store holds %x", stored)
	}
}

func TestServerNames(t *testing.T) {
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ addresses, more, want, not []string }{
		{[]string{"127.0.0.1:1"}, nil, []string{"127.0.0.1", "::1", "localhost", machine}, nil},
		{[]string{"192.0.2.1:1", "KV.example.net.:1"}, []string{"203.0.113.9"},
			[]string{"192.0.2.1", "kv.example.net", "203.0.113.9"}, []string{"127.0.0.1", "localhost"}},
		{[]string{"[::]:1", "a.example:1"}, nil, []string{"127.0.0.1", "a.example"}, []string{"::", ""}},
		{[]string{":1"}, nil, []string{"127.0.0.1"}, []string{"::", ""}},
	} {
		got, err := serverNames(c.addresses, c.more)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range c.want {
			if !slices.Contains(got, n) {
				t.Errorf("%v: %q is missing in %q", c.addresses, n, got)
			}
		}
		for _, n := range c.not {
			if slices.Contains(got, n) {
				t.Errorf("%v: %q is in %q", c.addresses, n, got)
			}
		}
		if !slices.IsSorted(got) {
			t.Errorf("%q is not sorted", got)
		}
	}
}

func TestValidName(t *testing.T) {
	for name, want := range map[string]bool{
		"a": true, "A-1.b_2.example.": true, "*.example.net": true, "192.0.2.1": true, "2001:db8::1": true,
		"": false, "a b": false, "a..b": false, "*": false, "a.*.b": false, "é.example": false, "a:1": false,
	} {
		if ValidName(name) != want {
			t.Errorf("%q: %v", name, !want)
		}
	}
}
