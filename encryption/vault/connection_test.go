package vault

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/encryption"
)

// silenceable is a listener whose first connection drops all that the server writes, once silent is set.
type silenceable struct {
	net.Listener
	accepted atomic.Int32
	silent   atomic.Bool
}

type silenceableConn struct {
	net.Conn
	silent *atomic.Bool
}

func (l *silenceable) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil && l.accepted.Add(1) == 1 {
		conn = silenceableConn{conn, &l.silent}
	}
	return conn, err
}

func (c silenceableConn) Write(b []byte) (int, error) {
	if c.silent.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// startTLS starts a server with HTTP/2 and a CA of its own, which decrypts everything. It returns the CA as PEM.
func startTLS(t *testing.T) (url string, ca []byte, l *silenceable) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 || r.Header.Get("X-Vault-Token") != "hvs.own" {
			t.Errorf("%s with the headers %v", r.Proto, r.Header)
		}
		_, _ = fmt.Fprint(w, `{"data":{"plaintext":"a2V5"}}`)
	}))
	l = &silenceable{Listener: server.Listener}
	server.Listener, server.EnableHTTP2 = l, true
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.URL, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), l
}

func write(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestTheTokenAndTheCAMayAppearLater(t *testing.T) {
	t.Setenv("VAULT_TOKEN", "hvs.foreign")
	url, ca, _ := startTLS(t)
	dir := t.TempDir()
	cfg := Config{Name: "bank", Address: url, TokenFile: filepath.Join(dir, "token"), CAFile: filepath.Join(dir, "ca.pem")}
	s := mustOpen(t, cfg)
	wantUnreachable := func(s *Service, reason string) {
		t.Helper()
		_, err := s.Unwrap(t.Context(), "vipkv-1", encryption.Wrapped{}, nil)
		if !errors.Is(err, encryption.ErrUnreachable) || !strings.Contains(err.Error(), reason) {
			t.Errorf("want %q, got %v", reason, err)
		}
	}
	wantUnreachable(s, "token-file")
	write(t, cfg.TokenFile, nil)
	wantUnreachable(s, "one token")
	write(t, cfg.TokenFile, []byte("hvs.own\n"))
	wantUnreachable(s, "ca-file")
	wantUnreachable(mustOpen(t, configFor(t, url)), "Vault's CA into ca-file")
	write(t, cfg.CAFile, ca)
	write(t, cfg.TokenFile, nil) // while it is being replaced
	if _, err := s.Unwrap(t.Context(), "vipkv-1", encryption.Wrapped{}, nil); err != nil {
		t.Error(err)
	}
}

func TestASilentConnectionIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: waits for a ping that gets no answer")
	}
	url, ca, l := startTLS(t)
	cfg := configFor(t, url)
	cfg.CAFile = cfg.TokenFile + ".pem"
	write(t, cfg.CAFile, ca)
	s := mustOpen(t, cfg)
	unwrap := func() error { _, err := s.Unwrap(t.Context(), "vipkv-1", encryption.Wrapped{}, nil); return err }
	if err := unwrap(); err != nil {
		t.Fatal(err)
	}
	l.silent.Store(true)
	// This call has no limit, and keeps the connection from being idle. Only a ping can end it.
	if resp, err := s.client.Logical().ReadRawWithContext(t.Context(), "sys/health"); err == nil {
		defer resp.Body.Close()
	}
	if err := unwrap(); err != nil || l.accepted.Load() < 2 {
		t.Errorf("%d connections: %v", l.accepted.Load(), err)
	}
}
