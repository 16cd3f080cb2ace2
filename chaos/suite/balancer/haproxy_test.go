//go:build linux

package balancer_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/suite/balancer/writertest"
)

// Like kube-proxy, this balancer keeps the connections of a node that fails its check.
const haproxyConfig = `
global
  maxconn 200
  stats socket ipv4@%s level admin
listen vipkv
  bind %s
  mode tcp
  balance roundrobin
  timeout connect 1s
  timeout client 1h
  timeout server 1h
  option httpchk GET /readyz
  default-server check inter 1s fall 2 rise 1
`

type haproxy struct {
	t               *testing.T
	endpoint, admin string
}

func startHAProxy(t *testing.T, c *proc.Cluster) haproxy {
	addrs, err := proc.FreeAddresses(2)
	must(t, err)
	h := haproxy{t, addrs[0], addrs[1]}
	config := fmt.Appendf(nil, haproxyConfig, h.admin, h.endpoint)
	for n := 1; n <= c.Len(); n++ {
		_, port, err := net.SplitHostPort(c.HTTP(n))
		must(t, err)
		config = fmt.Appendf(config, "  server node%d %s port %s\n", n, c.Endpoint(n), port)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "haproxy.cfg")
	must(t, os.WriteFile(file, config, 0o600))
	p, err := proc.Spec{Binary: "haproxy", Args: []string{"-db", "-f", file}, Log: filepath.Join(dir, "haproxy.log")}.Start()
	must(t, err)
	t.Cleanup(func() {
		if must(t, p.Kill()); t.Failed() {
			t.Log(proc.Logs(dir))
		}
	})
	observe.Poll(t.Context(), writertest.Patience, func() bool { return !p.Running() || observe.Listens(t.Context(), h.admin) })
	return h
}

// command runs a command of HAProxy's runtime API.
func (h haproxy) command(line string) []byte {
	conn, err := net.Dial("tcp", h.admin)
	must(h.t, err)
	defer conn.Close()
	must(h.t, conn.SetDeadline(time.Now().Add(writertest.Patience)))
	_, err = fmt.Fprintln(conn, line)
	must(h.t, err)
	answer, err := io.ReadAll(conn)
	must(h.t, err)
	return answer
}

// await waits until a node has a status, such as UP.
func (h haproxy) await(node int, status string) {
	row := regexp.MustCompile(fmt.Sprintf(`(?m)^vipkv,node%d,.*,%s,`, node, status))
	if !observe.Poll(h.t.Context(), writertest.Patience, func() bool { return row.Match(h.command("show stat")) }) {
		h.t.Fatalf("node %d is not %s:\n%s", node, status, h.command("show stat"))
	}
}

// setState sets the state of nodes, and waits for the status that follows from it.
func (h haproxy) setState(nodes []int, state, status string) {
	for _, n := range nodes {
		h.command(fmt.Sprintf("set server vipkv/node%d state %s", n, state))
		h.await(n, status)
	}
}
