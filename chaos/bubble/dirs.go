package bubble

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// Dirs holds the two directories of a node. The data directory is on Disk, an in-memory file
// system. The identity directory is on the real file system.
type Dirs struct {
	Disk     engine.FS
	Identity identity.Dir
}

// EmptyDirs returns the directories of a node that has never run.
func (c *Cluster) EmptyDirs() Dirs {
	d := Dirs{Disk: engine.NewCrashableMemFS(), Identity: c.newIdentity()}
	if c.opts.UntrackedDisks {
		d.Disk = engine.MemFS()
	}
	return d
}

// newIdentity returns an unused path for an identity directory.
func (c *Cluster) newIdentity() identity.Dir {
	return identity.Dir(filepath.Join(c.opts.Dir, "identity-"+rand.Text()))
}

// Dirs returns the directories of a node.
func (c *Cluster) Dirs(n int) Dirs { return c.members[n-1].dirs }

// Copy copies the directories of a node, which may be running. The copy of the disk has only the synced data.
func (c *Cluster) Copy(n int) (Dirs, error) {
	from := c.Dirs(n)
	disk, ok := from.Disk.(*engine.CrashableFS)
	if !ok {
		return Dirs{}, errors.New("cannot copy a disk that does not track synced data")
	}
	to := Dirs{Disk: disk.CrashClone(), Identity: c.newIdentity()}
	return to, proc.CopyDir(string(from.Identity), string(to.Identity))
}

// CountVersions counts a tenant's keys in the storage engine of node n, which must not be running. Each version of a
// key counts, and so does each transaction record.
func (c *Cluster) CountVersions(n int, tenant proto.TenantID) (count int, err error) {
	lower, upper := keys.DataSpan(keys.TenantSpan(tenant))
	err = c.Dirs(n).Scan(lower, upper, func(_, _ []byte) { count++ })
	return count, err
}

// Scan visits a span of engine keys in a data directory on which no node runs.
func (d Dirs) Scan(lower, upper []byte, visit func(key, value []byte)) (err error) {
	e, err := engine.OpenPebble(dataDir, engine.Options{FS: d.Disk})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.Close()) }()
	it, err := e.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return err
	}
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		visit(it.Item())
	}
	return it.Close()
}

// ReplaceDirs replaces the directories of node n by d, and returns the old ones. The node must not be running.
func (c *Cluster) ReplaceDirs(n int, d Dirs) (old Dirs) {
	m := c.members[n-1]
	if m.running != nil {
		panic("bubble: cannot replace the directories of a running node")
	}
	old, m.dirs = m.dirs, d
	return old
}

// AddStopped adds a node with the given directories and returns its number. It does not start the node.
func (c *Cluster) AddStopped(d Dirs) int {
	c.members = append(c.members, &member{dirs: d})
	return c.Len()
}

// Launch starts a node without waiting until it serves. Use it for a node that the cluster may refuse. If bootstrap is
// true, a node with empty directories creates a new cluster.
func (c *Cluster) Launch(n int, bootstrap bool) {
	if c.Running(n) {
		panic("bubble: cannot launch a running node")
	}
	c.members[n-1].running = c.launch(n, bootstrap)
}

// Certificate returns the certificate that a node presents to clients.
func (c *Cluster) Certificate(ctx context.Context, n int) (*x509.Certificate, error) {
	raw, err := c.clientHost.Dial(ctx, c.hostPort(n, clientPort))
	if err != nil {
		return nil, err
	}
	defer raw.Close()
	// The handshake does not verify the certificate, because the caller inspects it.
	conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("handshake with node %d: %w", n, err)
	}
	return conn.ConnectionState().PeerCertificates[0], nil
}

// NotAliveReason returns why the node fails the probe /healthz, or "" if it passes.
func (c *Cluster) NotAliveReason(ctx context.Context, n int) (reason string, err error) {
	return c.probe(ctx, n, "/healthz")
}

// NotReadyReason returns the node's reason for not serving, or "" if it serves.
func (c *Cluster) NotReadyReason(ctx context.Context, n int) (reason string, err error) {
	return c.probe(ctx, n, "/readyz")
}

// NotVotingReason returns why the node fails the probe /votez, or "" if it passes.
func (c *Cluster) NotVotingReason(ctx context.Context, n int) (reason string, err error) {
	return c.probe(ctx, n, "/votez")
}

func (c *Cluster) probe(ctx context.Context, n int, path string) (reason string, err error) {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		return c.clientHost.Dial(ctx, addr)
	}
	t := &http.Transport{DisableKeepAlives: true, DialContext: dial}
	return proc.ProbeReason(ctx, t, c.hostPort(n, httpPort), path)
}

// CopyToDisk writes the data directories of copies (see Copy) to the real file system, and returns them as input for
// node.Restore. addr(i) is the peer address that the node restored from copies[i] will have.
func (c *Cluster) CopyToDisk(copies []Dirs, addr func(i int) string) (out []node.Copy, err error) {
	dir, err := os.MkdirTemp(c.opts.Dir, "copies")
	if err != nil {
		return nil, err
	}
	for i, d := range copies {
		to := node.Copy{DataDir: filepath.Join(dir, fmt.Sprintf("data%d", i+1)), PeerAddress: addr(i)}
		if err := copyDir(engine.DefaultFS(), to.DataDir, d.Disk, dataDir); err != nil {
			return nil, err
		}
		out = append(out, to)
	}
	return out, nil
}

// RestoreStopped creates a new cluster on the same network, from copies of the nodes of c. copies[i] becomes node i+1.
// The nodes are not started.
func (c *Cluster) RestoreStopped(copies []Dirs) (r *Cluster, err error) {
	if r, err = c.NewNeighbor(); err != nil {
		return nil, err
	}
	r.AdminFile = c.AdminFile
	onDisk, err := r.CopyToDisk(copies, func(i int) string { return r.hostPort(i+1, peerPort) })
	if err != nil {
		return nil, err
	}
	restored, err := node.Restore(r.Keyfile(), onDisk)
	if err != nil {
		return nil, err
	}
	for _, n := range restored {
		d := Dirs{Disk: engine.NewCrashableMemFS(), Identity: n.Identity}
		if err := copyDir(d.Disk, dataDir, engine.DefaultFS(), n.DataDir); err != nil {
			return nil, err
		}
		r.AddStopped(d)
	}
	return r, nil
}

// Restore does the same as RestoreStopped and starts the nodes.
func (c *Cluster) Restore(copies []Dirs) (r *Cluster, err error) {
	if r, err = c.RestoreStopped(copies); err != nil {
		return nil, err
	}
	for n := range copies {
		if err := r.Start(n + 1); err != nil {
			return nil, errors.Join(err, r.Close())
		}
	}
	return r, nil
}

// copyDir copies a directory from one file system to another and syncs the copy.
func copyDir(to engine.FS, toDir string, from engine.FS, fromDir string) error {
	if err := to.MkdirAll(toDir, 0o700); err != nil {
		return err
	}
	names, err := from.List(fromDir)
	if err != nil {
		return err
	}
	for _, name := range names {
		source, target := from.PathJoin(fromDir, name), to.PathJoin(toDir, name)
		info, err := from.Stat(source)
		if err == nil && info.IsDir() {
			err = copyDir(to, target, from, source)
		} else if err == nil {
			err = copyFile(to, target, from, source)
		}
		if err != nil {
			return fmt.Errorf("copy %s: %w", source, err)
		}
	}
	parent, err := to.OpenDir(to.PathDir(toDir))
	if err != nil {
		return err
	}
	return errors.Join(parent.Sync(), parent.Close())
}

func copyFile(to engine.FS, target string, from engine.FS, source string) error {
	f, err := from.Open(source)
	if err != nil {
		return err
	}
	content, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return engine.WriteFile(to, target, content)
}
