package client_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/wait"
)

// blackHoles returns a Dial that reaches only the given addresses.
func blackHoles(except ...string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if !slices.Contains(except, addr) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
}

// Behind a port forwarding or a load balancer, the addresses that nodes advertise may be black holes.
func TestClientThatReachesOnlyItsEndpoint(t *testing.T) {
	c := clienttest.Start(t, 3)
	given := c.Endpoints()[2]
	pauses := 0
	world := &client.World{Wait: wait.Real{}, Now: time.Now, Clock: time.Now}
	world.Draw = func(int64) int64 { pauses++; return 0 } // each backoff draws a number
	cl := open(t, c, client.Options{Endpoints: []string{given}, Dial: blackHoles(given), World: world})
	if _, err := cl.NewRequestID(t.Context()); err != nil { // connects
		t.Fatal(err)
	}
	pauses = 0
	for range 5 {
		if _, err := cl.Put(t.Context(), []byte("k"), []byte("v"), client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if pauses > 0 {
		t.Errorf("%d attempts failed", pauses)
	}
}

func TestClientMovesToALeaderThatItReaches(t *testing.T) {
	c := clienttest.Start(t, 3)
	cl := open(t, c, client.Options{Endpoints: c.Endpoints()[2:]})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for !slices.ContainsFunc(c.Calls("Put"), func(call clienttest.Call) bool { return call.Node == 0 }) {
		if _, err := cl.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

// The test runs in a process of its own, because Go reads the proxy variables only once.
func TestClientFollowsTheProxyVariables(t *testing.T) {
	const child = "VIPKV_TEST_PROXY"
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	go func() {
		for conn, err := proxy.Accept(); err == nil; conn, err = proxy.Accept() {
			if req, err := http.ReadRequest(bufio.NewReader(conn)); err == nil && req.RequestURI == "n1.test:7400" {
				io.WriteString(conn, "HTTP/1.1 403 Forbidden\r\n\r\n")
			}
			conn.Close()
		}
	}()
	t.Setenv("HTTPS_PROXY", "http://user:secret@"+proxy.Addr().String())
	t.Setenv("NO_PROXY", "other.test")
	c := clienttest.Start(t, 1)
	states := open(t, c, client.Options{Endpoints: []string{c.Endpoints()[0], "n1.test:7400"}}).Probe(t.Context())
	if states[0].Err != nil {
		t.Errorf("loopback: %v", states[0].Err)
	}
	if err := states[1].Err; err == nil || strings.Contains(err.Error(), "secret") ||
		!strings.Contains(err.Error(), "403 Forbidden; to connect directly, add n1.test to NO_PROXY") {
		t.Errorf("through a proxy that refuses: %v", err)
	}
}
