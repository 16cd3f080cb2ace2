package proc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/vipkv/vipkv/kv/node/identity"
)

// readyzTimeout is the timeout of NotReadyReason.
const readyzTimeout = 5 * time.Second

// Twin is a second process that runs on copies of a node's directories, and so claims to be that node. It runs on the
// same machine as the node.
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
	return errors.Join(CopyDir(c.DataDir(n), c.twinData(n)),
		CopyDir(string(c.Identity(n)), string(identity.DirFor(c.twinData(n)))))
}

// CopyDir copies a directory. Only the owner has access to the copy.
func CopyDir(from, to string) error {
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return err
	}
	return filepath.Walk(to, func(path string, info os.FileInfo, err error) error {
		if err != nil {
			return err
		}
		return os.Chmod(path, info.Mode()&0o700)
	})
}

func (c *Cluster) twinData(n int) string { return c.DataDir(n) + ".twin" }

// NewTwin starts a process on the copies that CopyNode made.
func (c *Cluster) NewTwin(n int) (*Twin, error) {
	addrs, err := c.nodes[n-1].site.addresses(portsFrom + 3) // the node has the first three ports
	if err != nil {
		return nil, err
	}
	t := &Twin{HTTP: addrs[2], data: c.twinData(n)}
	t.Process, err = c.launch(n, []string{"--data", t.data,
		"--listen", addrs[0], "--listen-peer", addrs[1], "--listen-http", addrs[2]})
	return t, err
}

// Close kills the process and removes its directories.
func (t *Twin) Close() error {
	return errors.Join(t.Kill(), os.RemoveAll(t.data), os.RemoveAll(string(identity.DirFor(t.data))))
}

// NotReadyReason returns the node's reason for not serving, or "" if it serves. It requests /readyz from the node's
// HTTP address addr, using the transport t.
func NotReadyReason(ctx context.Context, t http.RoundTripper, addr string) (string, error) {
	return ProbeReason(ctx, t, addr, "/readyz")
}

// ProbeReason is NotReadyReason for any of a node's probes.
func ProbeReason(ctx context.Context, t http.RoundTripper, addr, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, readyzTimeout)
	defer cancel()
	var status struct{ Reason string }
	body, err := Get(ctx, t, addr, path)
	if err == nil {
		err = json.Unmarshal(body, &status)
	}
	return status.Reason, err
}

// Get requests path from a node's HTTP address addr, and returns the body of the response. It ignores the status code.
func Get(ctx context.Context, t http.RoundTripper, addr, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return nil, err
	}
	req.Close = true // an idle connection would inflate the node's file and goroutine counts
	resp, err := t.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}
