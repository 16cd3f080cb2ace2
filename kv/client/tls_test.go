package client_test

import (
	"context"
	"crypto/x509"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

// A credential is never sent to a server that is not a node of its cluster, or not the dialled host.
func TestStrangersGetNothing(t *testing.T) {
	other := clienttest.Start(t, 1)
	for _, c := range []struct {
		name   string
		change func(*x509.Certificate)
		open   func(o *client.Options, cluster *clienttest.Cluster)
		want   string // "": the server is trusted
	}{
		{"good", nil, nil, ""},
		{"other cluster", nil, func(o *client.Options, _ *clienttest.Cluster) { o.Credential = other.Tenant("t") },
			"not in the cluster"},
		{"other host", func(t *x509.Certificate) { t.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 2)} }, nil, "--names"},
		{"expired", func(t *x509.Certificate) { t.NotAfter = time.Now().Add(-time.Minute) }, nil, "expired"},
		{"a member, no server", func(t *x509.Certificate) {
			t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		}, nil, "incompatible key usage"},
		{"root that is given", nil, func(o *client.Options, cluster *clienttest.Cluster) {
			o.Roots = x509.NewCertPool()
			o.Roots.AddCert(cluster.Authority())
		}, ""},
		{"other root", nil, func(o *client.Options, _ *clienttest.Cluster) {
			o.Roots = x509.NewCertPool()
			o.Roots.AddCert(other.Authority())
		}, "unknown authority"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := clienttest.Start(t, 1)
			cluster.Certify(c.change)
			o := client.Options{Endpoints: cluster.Endpoints(), Credential: cluster.Tenant("t"), Timeout: 10 * time.Minute}
			if c.open != nil {
				c.open(&o, cluster)
			}
			cl, err := client.Open(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			began := time.Now()
			_, err = cl.Put(t.Context(), []byte("k"), nil, client.PutOptions{})
			if time.Since(began) > 5*time.Minute {
				t.Errorf("it took %v to say so", time.Since(began))
			}
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if n := len(cluster.Calls("")); c.want != "" && n != 0 {
				t.Errorf("%d calls reached the server", n)
			}
		})
	}
}

// The error for a node without TLS says so, and comes at once.
func TestServerWithoutTLS(t *testing.T) {
	cluster := clienttest.StartPlaintext(t, 1)
	cl := open(t, cluster, client.Options{Timeout: 10 * time.Minute})
	began := time.Now()
	_, err := cl.Put(t.Context(), []byte("k"), nil, client.PutOptions{})
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "--plaintext") ||
		time.Since(began) > 5*time.Minute {
		t.Errorf("after %v: %v", time.Since(began), err)
	}
}

// Connections belong to one cluster: a credential of another cluster is refused before anything is sent.
func TestWithCredentialOfAnotherCluster(t *testing.T) {
	cluster, other := clienttest.Start(t, 1), clienttest.Start(t, 1)
	cl := open(t, cluster, client.Options{})
	if _, err := cl.WithCredential(cluster.Tenant("u")).Put(t.Context(), []byte("k"), nil,
		client.PutOptions{}); err != nil {
		t.Error(err)
	}
	_, err := cl.WithCredential(other.Tenant("t")).Put(t.Context(), []byte("k"), nil, client.PutOptions{})
	if status.Code(err) != codes.Unauthenticated || !strings.Contains(err.Error(), "another cluster") {
		t.Errorf("got %v", err)
	}
}

func TestAuthority(t *testing.T) {
	cluster := clienttest.Start(t, 2)
	cl := open(t, cluster, client.Options{})
	cluster.StopNode(0)
	got, err := cl.Authority(t.Context())
	if err != nil || !got.Equal(cluster.Authority()) {
		t.Errorf("%v, %v", got, err)
	}
}

// A broken connection resumes its TLS session, and the server is still verified.
func TestSessionsAreResumed(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	var mu sync.Mutex
	var conns []net.Conn
	cl := open(t, cluster, client.Options{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		mu.Lock()
		defer mu.Unlock()
		conns = append(conns, c)
		return c, err
	}})
	for i := range 3 {
		if i > 0 {
			mu.Lock()
			conns[len(conns)-1].Close()
			mu.Unlock()
		}
		if _, err := cl.Put(t.Context(), []byte("k"), nil, client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if len(conns) < 3 || cluster.Resumed() != len(conns)-1 {
		t.Errorf("%d connections, %d resumed", len(conns), cluster.Resumed())
	}
}

// A server whose certificate was refused goes down. The error then says that it cannot be reached.
func TestServerThatIsDownIsNotBlamedForItsCertificate(t *testing.T) {
	for name, down := range map[string]func() (net.Conn, error){
		"nothing listens": func() (net.Conn, error) { return nil, syscall.ECONNREFUSED },
		"a balancer hangs up": func() (net.Conn, error) {
			near, far := net.Pipe()
			return near, far.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := clienttest.Start(t, 1)
			cluster.Certify(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })
			var isDown atomic.Bool
			cl := open(t, cluster, client.Options{Timeout: time.Minute, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				if isDown.Load() {
					return down()
				}
				return new(net.Dialer).DialContext(ctx, "tcp", addr)
			}})
			blames := func() bool {
				err := cl.Probe(t.Context())[0].Err
				if err == nil {
					t.Fatal("the server has answered")
				}
				return strings.Contains(err.Error(), "expired")
			}
			if !blames() {
				t.Fatal("the error does not name the certificate")
			}
			isDown.Store(true)
			for end := time.Now().Add(30 * time.Second); blames(); <-time.After(10 * time.Millisecond) {
				if time.Now().After(end) {
					t.Fatal("the error still names the certificate")
				}
			}
		})
	}
}
