package dial

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/vipkv/vipkv/proto/wait"
)

// world is a name service and a network with one server, in virtual time.
type world struct {
	t *testing.T
	credentials.TransportCredentials
	client healthpb.HealthClient

	mu sync.Mutex
	conditions
	conns []net.Conn
}

type conditions struct {
	lookUp, connect, handshake time.Duration // how long each takes
	lookUpErr                  error
	addrs                      []string // of every name
	server                     string   // the only address that is not a black hole
	frozen                     []string // addresses that accept connections, but make no handshake
}

func inWorld(t *testing.T, c conditions, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, conditions: c, TransportCredentials: insecure.NewCredentials()}
		l, server, d := bufconn.Listen(1<<16), grpc.NewServer(), New()
		healthpb.RegisterHealthServer(server, health.NewServer())
		go server.Serve(l)
		defer server.Stop()
		defer d.Close()
		d.lookUp = func(ctx context.Context, _ string) ([]string, error) {
			c := w.now()
			if err := errors.Join(wait.Real{}.Sleep(ctx, c.lookUp), c.lookUpErr); err != nil {
				return nil, err
			}
			return c.addrs, nil
		}
		d.connect = func(ctx context.Context, addr string) (net.Conn, error) {
			c := w.now()
			if slices.Contains(c.frozen, strings.TrimSuffix(addr, ":1")) {
				conn, _ := net.Pipe()
				return frozenConn{conn, addr}, nil
			}
			if addr != c.server+":1" {
				c.connect = time.Hour
			}
			if err := (wait.Real{}).Sleep(ctx, c.connect); err != nil {
				return nil, err
			}
			conn, err := l.DialContext(ctx)
			if err == nil {
				w.mu.Lock()
				w.conns = append(w.conns, conn)
				w.mu.Unlock()
			}
			return conn, err
		}
		conn, err := grpc.NewClient("passthrough:///n.test:1", d.Options(d.TCP, w, PeerPace())...)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		w.client = healthpb.NewHealthClient(conn)
		test(w)
	})
}

type frozenConn struct {
	net.Conn
	addr string
}

func (c frozenConn) RemoteAddr() net.Addr { return &net.UnixAddr{Name: c.addr} }

func (w *world) ClientHandshake(ctx context.Context, name string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if _, frozen := raw.(frozenConn); frozen {
		<-ctx.Done()
	}
	if err := (wait.Real{}).Sleep(ctx, w.now().handshake); err != nil {
		return nil, nil, err
	}
	return w.TransportCredentials.ClientHandshake(ctx, name, raw)
}

func (w *world) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "test"}
}

func (w *world) now() conditions {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.conditions
}

// change sets new conditions, and breaks all connections.
func (w *world) change(c conditions) {
	w.mu.Lock()
	w.conditions = c
	for _, conn := range w.conns {
		conn.Close()
	}
	w.mu.Unlock()
	synctest.Wait()
}

func (w *world) call(limit time.Duration, opts ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), limit)
	defer cancel()
	_, err := w.client.Check(ctx, &healthpb.HealthCheckRequest{}, opts...)
	return err
}

func (w *world) connectsWithin(limit time.Duration) {
	w.t.Helper()
	if err := w.call(limit, grpc.WaitForReady(true)); err != nil {
		w.t.Fatal(err)
	}
}

func fast() conditions { return conditions{addrs: []string{"a"}, server: "a"} }

func TestSlowConnectionsAreMade(t *testing.T) {
	for name, c := range map[string]conditions{
		"look-up":        {lookUp: 8 * time.Second, addrs: []string{"a"}, server: "a"},
		"connect":        {connect: 8 * time.Second, addrs: []string{"a"}, server: "a"},
		"handshake":      {handshake: 8 * time.Second, addrs: []string{"a"}, server: "a"},
		"frozen servers": {addrs: []string{"x", "y", "a"}, frozen: []string{"x", "y"}, server: "a"},
		"dead addresses": {addrs: []string{"x", "y", "z", "a"}, server: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, c, func(w *world) { w.connectsWithin(9 * time.Second) })
		})
	}
}

// Failover rests on this: calls to a dead node fail after a second, and later ones at once.
func TestDeadAddressFailsSoonAndIsFoundAgainSoon(t *testing.T) {
	for _, c := range []conditions{
		{addrs: []string{"a"}}, {lookUp: time.Hour}, {handshake: time.Hour, addrs: []string{"a"}, server: "a"},
	} {
		inWorld(t, c, func(w *world) {
			for _, limit := range []time.Duration{1100 * time.Millisecond, time.Millisecond} {
				if err := w.call(limit); status.Code(err) != codes.Unavailable {
					w.t.Errorf("%+v: within %v: %v", c, limit, err)
				}
			}
		})
	}
	inWorld(t, conditions{addrs: []string{"a"}}, func(w *world) {
		if w.call(40*time.Second, grpc.WaitForReady(true)) == nil {
			w.t.Fatal("a black hole answers")
		}
		w.change(fast())
		w.connectsWithin(1700 * time.Millisecond)
	})
}

// A tunnel accepts connections during a partition, and so does a frozen machine until it is replaced.
func TestHangingHandshakesDoNotDelayAPeerThatIsBack(t *testing.T) {
	for outage := time.Second; outage < time.Minute; outage += 3 * time.Second {
		inWorld(t, conditions{addrs: []string{"a"}, frozen: []string{"a"}}, func(w *world) {
			if w.call(outage, grpc.WaitForReady(true)) == nil {
				w.t.Fatal("a frozen server answers")
			}
			w.change(fast())
			w.connectsWithin(5 * time.Second)
		})
	}
}

func TestNameThatChangesItsAddress(t *testing.T) {
	inWorld(t, fast(), func(w *world) {
		w.connectsWithin(time.Millisecond)
		w.change(conditions{addrs: []string{"b"}, server: "b"})
		w.connectsWithin(time.Millisecond)
		w.change(conditions{lookUp: 5 * time.Second, addrs: []string{"c"}, server: "c"})
		w.connectsWithin(7 * time.Second)
	})
}

func TestLastAddressOutlivesTheNameService(t *testing.T) {
	inWorld(t, fast(), func(w *world) {
		w.connectsWithin(time.Millisecond)
		w.change(conditions{lookUpErr: &net.DNSError{IsTemporary: true}, server: "a"})
		w.connectsWithin(time.Millisecond)
		w.change(conditions{lookUp: time.Second, lookUpErr: &net.DNSError{Err: "gone", IsNotFound: true}, server: "a"})
		w.connectsWithin(2 * freshWait)
		_ = wait.Real{}.Sleep(w.t.Context(), time.Second)
		w.change(w.now())
		if err := w.call(time.Minute); err == nil || !strings.Contains(err.Error(), "gone") {
			w.t.Errorf("after the name was deleted: %v", err)
		}
	})
}

func TestTunnelThroughAProxy(t *testing.T) {
	var answer atomic.Value
	d := New()
	defer d.Close()
	d.connect = func(context.Context, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			req, err := http.ReadRequest(bufio.NewReader(far))
			if err == nil && req.Method == http.MethodConnect && req.RequestURI == "n.test:1" &&
				req.Header.Get("Proxy-Authorization") == "Basic dTpw" {
				io.WriteString(far, answer.Load().(string))
			}
		}()
		return near, nil
	}
	proxy := &url.URL{Host: "127.0.0.1:3128", User: url.UserPassword("u", "p")}
	answer.Store("HTTP/1.1 200 OK\r\nVia: x\r\n\r\nhello")
	conn, err := d.tunnel(t.Context(), proxy, "n.test:1")
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := io.ReadAll(conn); string(got) != "hello" {
		t.Errorf("the tunnel gives %q", got)
	}
	answer.Store("HTTP/1.1 403 No\r\nContent-Length: 5\r\n\r\nsorry")
	if _, err := d.tunnel(t.Context(), proxy, "n.test:1"); err == nil || !strings.Contains(err.Error(), "403 Forbidden") {
		t.Errorf("a refusal: %v", err)
	}
}

func FuzzProxyAnswer(f *testing.F) {
	f.Add("HTTP/1.1 200 OK\r\n\r\n")
	f.Fuzz(func(t *testing.T, answer string) {
		if readProxyAnswer(strings.NewReader(answer)) == nil && !strings.Contains(answer, "200") {
			t.Error("accepted")
		}
	})
}
