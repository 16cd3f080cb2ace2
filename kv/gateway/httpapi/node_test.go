package httpapi_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/porttest"
	"github.com/vipkv/vipkv/proto/wait"
)

// patience is how long a test waits for anything that must happen.
const patience = 2 * time.Minute

// testNode is a cluster of one real node, with one tenant.
type testNode struct {
	t                   *testing.T
	url                 string
	http                *http.Client
	grpc                *grpc.ClientConn
	admin, tenant       *client.Client
	adminSecret, secret string
	stop                func()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !ok(); {
		if time.Now().After(deadline) {
			t.Fatal("waited in vain for", what)
		}
		check(t, wait.Real{}.Sleep(t.Context(), 20*time.Millisecond))
	}
}

func start(t *testing.T) *testNode {
	t.Parallel()
	home := t.TempDir()
	cfg := node.Config{
		DataDir: filepath.Join(home, "data"), Keyfile: filepath.Join(home, "keyfile"), Version: "test", Init: true,
		Listen: porttest.Reserve(t), ListenPeer: porttest.Reserve(t), ListenHTTP: porttest.Reserve(t), ListenAPI: porttest.Reserve(t),
		AdminCredentialOut: filepath.Join(home, "admin"), Tunables: node.DefaultTunables(),
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	check(t, encryption.CreateKeyfile(cfg.Keyfile))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx, cfg) }()
	n := &testNode{t: t, url: "https://" + cfg.ListenAPI, stop: sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})}
	t.Cleanup(n.stop)
	eventually(t, "the admin credential", func() bool {
		b, _ := os.ReadFile(cfg.AdminCredentialOut)
		n.adminSecret = strings.TrimSpace(string(b))
		return n.adminSecret != ""
	})
	var err error
	n.admin, err = client.Open(ctx, client.Options{Endpoints: []string{cfg.Listen}, Credential: n.adminSecret, Timeout: patience})
	check(t, err)
	t.Cleanup(func() { check(t, n.admin.Close()) })
	_, n.secret, err = n.admin.Admin().CreateTenant(ctx, "acme")
	check(t, err)
	n.tenant = n.admin.WithCredential(n.secret)
	_, err = n.tenant.Put(ctx, []byte("ready"), []byte("yes"), client.PutOptions{})
	check(t, err)
	authority, err := n.admin.Authority(ctx)
	check(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(authority)
	n.http = &http.Client{Timeout: patience, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, ExpectContinueTimeout: patience}}
	t.Cleanup(n.http.CloseIdleConnections)
	n.grpc, err = grpc.NewClient(cfg.Listen, grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots})))
	check(t, err)
	t.Cleanup(func() { check(t, n.grpc.Close()) })
	return n
}

// open sends a request with the tenant's credential. headers are pairs of names and values.
func (n *testNode) open(method, target string, body io.Reader, headers ...string) *http.Response {
	n.t.Helper()
	r, err := http.NewRequestWithContext(n.t.Context(), method, n.url+target, body)
	check(n.t, err)
	r.Header.Set("Authorization", "Bearer "+n.secret)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := n.http.Do(r)
	check(n.t, err)
	n.t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

type answer struct {
	*http.Response
	body []byte
}

func (n *testNode) send(method, target string, body io.Reader, headers ...string) answer {
	n.t.Helper()
	resp := n.open(method, target, body, headers...)
	b, err := io.ReadAll(resp.Body)
	check(n.t, err)
	return answer{resp, b}
}

// expect sends a request, and fails unless the answer has the status and contains the text. Spaces between the tokens of
// JSON are removed first.
func (n *testNode) expect(status int, text, method, target, body string, headers ...string) answer {
	n.t.Helper()
	a := n.send(method, target, strings.NewReader(body), headers...)
	if compact := new(bytes.Buffer); json.Compact(compact, a.body) == nil {
		a.body = compact.Bytes()
	}
	if a.StatusCode != status || !bytes.Contains(a.body, []byte(text)) {
		n.t.Errorf("%s %s %.80s %q: got %d %.400s, want %d with %s", method, target, body, headers, a.StatusCode, a.body, status, text)
	}
	return a
}
