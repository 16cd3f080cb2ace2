package node

import (
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto/dial"
)

// The test runs in a process of its own, because Go reads the proxy variables only once.
func TestNodesIgnoreTheProxyVariables(t *testing.T) {
	const child = "VIPKV_TEST_PROXY"
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
		cmd.Env = append(os.Environ(), child+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	l, err := net.Listen("tcp", "127.0.0.1:0") // is both the proxy and the other node
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	t.Setenv("HTTPS_PROXY", "http://"+l.Addr().String())
	t.Setenv("NO_PROXY", "other.test")
	c := newConnections(nil)
	defer c.close()
	c.handshaker = peering.New(peering.Config{
		Identity: peering.Identity{Certificate: &x509.Certificate{}, Authority: &x509.Certificate{}}})
	// 0.0.0.0 leads to loopback too, but is not exempt from proxies.
	conn, err := c.dial(member.Target{Addr: fmt.Sprintf("0.0.0.0:%d", l.Addr().(*net.TCPAddr).Port)})
	if err != nil {
		t.Fatal(err)
	}
	conn.(*dial.Conn).Connect()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	const tlsHandshake = 22
	first := make([]byte, 7)
	if _, err := io.ReadFull(accepted, first); err != nil || first[0] != tlsHandshake {
		t.Errorf("the node sends %q: %v", first, err)
	}
}
