package proc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/kv/identity"
)

// waitsWithin is the timeout of Waits.
const waitsWithin = 5 * time.Second

// Twin is a second process on copies of a node's directories, on the same machine.
type Twin struct {
	*Process
	HTTP string // address for metrics and health
	data string // the copy of the data directory
}

// CopyNode copies the directories of a node that is not running, for NewTwin.
func (c *Cluster) CopyNode(n int) error {
	if c.Running(n) {
		return fmt.Errorf("cannot copy the directories of node %d while it is running", n)
	}
	for from, to := range map[string]string{
		c.DataDir(n):          c.twinData(n),
		string(c.Identity(n)): string(identity.Beside(c.twinData(n))),
	} {
		if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
			return fmt.Errorf("copy %s: %w: %s", from, err, out)
		}
	}
	return nil
}

func (c *Cluster) twinData(n int) string { return c.DataDir(n) + ".twin" }

// NewTwin starts a process on the copies that CopyNode made.
func (c *Cluster) NewTwin(n int) (*Twin, error) {
	var addrs []string
	var err error
	if s := c.nodes[n-1].site; s == nil {
		addrs, err = FreeAddresses(3)
	} else {
		for port := portsFrom + 3; len(addrs) < 3; port++ {
			addrs = append(addrs, net.JoinHostPort(s.IP, strconv.Itoa(port)))
		}
	}
	if err != nil {
		return nil, err
	}
	t := &Twin{HTTP: addrs[2], data: c.twinData(n)}
	t.Process, err = c.launch(n, c.Log(n), []string{"--data", t.data,
		"--listen", addrs[0], "--listen-peer", addrs[1], "--listen-http", addrs[2]})
	return t, err
}

// Close kills the process and removes its directories.
func (t *Twin) Close() error {
	return errors.Join(t.Kill(), os.RemoveAll(t.data), os.RemoveAll(string(identity.Beside(t.data))))
}

// Waits returns the node's reason for not serving, or "" if it serves. It requests /readyz from the node's HTTP address
// addr, using the transport t.
func Waits(ctx context.Context, t http.RoundTripper, addr string) (reason string, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitsWithin)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/readyz", nil)
	if err != nil {
		return "", err
	}
	resp, err := t.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	var said struct{ Reason string }
	err = json.NewDecoder(resp.Body).Decode(&said)
	return said.Reason, err
}
