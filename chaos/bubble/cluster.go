package bubble

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	clientPort, peerPort, httpPort = 1, 2, 3

	dataDir     = "/data"
	waitTimeout = 10 * time.Minute // timeout of a node's start and of all waits, in virtual time
)

// Options of a Cluster.
type Options struct {
	// Dir is a real directory for the keyfile, the admin credential and the nodes' identities. Required.
	Dir string
	// Neighbor, when set, is a running cluster. The new cluster shares its network and keyfile, but has another subnet.
	Neighbor *Cluster
	// Seed determines the network's delays. Nothing else is reproducible.
	Seed uint64
	// Tune changes the tunables (configuration settings) of each node before it starts.
	Tune func(*node.Tunables)
	// Amend, when set, changes the configuration of node n at each of its starts, for example its locality.
	Amend func(n int, cfg *node.Config)
	// EndpointCount is the minimum number of node addresses that a client gets. By default, a client
	// knows only the nodes that exist when it is opened. Set it if nodes will be added later.
	EndpointCount int
	// UntrackedDisks selects faster disks that do not track which data is synced. They do not support PowerLoss or Copy.
	UntrackedDisks bool
	// TinyCaches gives the leaders room for only a few heads, members and keys.
	TinyCaches bool
	// Workers is the number of workers of each node's store. By default, it follows from this machine's CPUs.
	Workers int
	// WrapFS, when set, wraps a node's file system at each start of the node.
	WrapFS func(n int, fs engine.FS) engine.FS
	// Log receives the nodes' logs. Default: none.
	Log io.Writer
}

// Cluster is a few nodes in this process. Only one goroutine may use it; its clients are safe for concurrent use.
type Cluster struct {
	*observe.View
	Net *Network

	opts       Options
	subnet     int  // third byte of the nodes' addresses; the clients' host has subnet+1
	lastSubnet *int // of all clusters on the network
	clientHost *Host
	members    []*member
	unpowered  []*process // cancelled by PowerLoss; Close waits for their goroutines
}

// member is one node. Nodes count from 1, so node n is members[n-1].
type member struct {
	host    *Host // nil after a loss of power
	dirs    Dirs
	running *process     // nil while the node does not run
	skewMs  atomic.Int64 // offset of the node's wall clock; positive: it is ahead
}

// process is one call of node.Run, the equivalent of an operating system process.
type process struct {
	cancel context.CancelFunc
	done   chan error          // result of node.Run, capacity 1
	ready  chan node.Addresses // receives a value when the node serves, capacity 1
}

// New starts a cluster with the given number of nodes, and waits until it is healthy. Node 1
// creates the cluster, and the other nodes join it.
func New(ctx context.Context, nodes int, o Options) (*Cluster, error) {
	c, err := NewEmpty(o)
	if err != nil {
		return nil, err
	}
	for range nodes {
		if _, err := c.Add(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := c.WaitHealthy(ctx, nodes); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// NewEmpty makes a cluster without nodes. Add or AddStopped adds them.
func NewEmpty(o Options) (*Cluster, error) {
	if o.Log == nil {
		o.Log = io.Discard
	}
	c := &Cluster{opts: o}
	c.View = observe.New(c, o.Dir, waitTimeout)
	if o.Neighbor == nil {
		c.Net, c.lastSubnet = NewNetwork(o.Seed), new(0)
	} else {
		c.Net, c.lastSubnet = o.Neighbor.Net, o.Neighbor.lastSubnet
		*c.lastSubnet += 2
		c.subnet = *c.lastSubnet
	}
	c.clientHost = c.Net.AddHost(c.ClientAddr())
	if o.Neighbor != nil {
		return c, nil
	}
	return c, encryption.CreateKeyfile(c.Keyfile())
}

// NewNeighbor makes a cluster without nodes that has the network, the keyfile and the options of c.
func (c *Cluster) NewNeighbor() (_ *Cluster, err error) {
	o := c.opts
	o.Neighbor = c
	if o.Dir, err = os.MkdirTemp(c.opts.Dir, "neighbor"); err != nil {
		return nil, err
	}
	return NewEmpty(o)
}

// Keyfile returns the path of the keyfile, which each node reads when it starts.
func (c *Cluster) Keyfile() string {
	if c.opts.Neighbor != nil {
		return c.opts.Neighbor.Keyfile()
	}
	return filepath.Join(c.opts.Dir, "keyfile")
}

// Addr returns the address of node n's host.
func (c *Cluster) Addr(n int) string { return fmt.Sprintf("127.0.%d.%d", c.subnet, n) }

// hostPort returns the address of a port of node n.
func (c *Cluster) hostPort(n, port int) string { return fmt.Sprintf("%s:%d", c.Addr(n), port) }

// ClientAddr returns the address of the host that all clients share.
func (c *Cluster) ClientAddr() string { return fmt.Sprintf("127.0.%d.1", c.subnet+1) }

// Len returns how many nodes the cluster has had, including those that do not run.
func (c *Cluster) Len() int { return len(c.members) }

// Add starts one more node with an empty disk and returns its number.
func (c *Cluster) Add() (int, error) {
	n := c.AddStopped(c.EmptyDirs())
	return n, c.Start(n)
}

// Start starts a node that is not running, and waits until it serves.
func (c *Cluster) Start(n int) error {
	if c.Running(n) {
		return fmt.Errorf("node %d is already running", n)
	}
	if err := c.invite(n); err != nil {
		return fmt.Errorf("invite node %d: %w", n, err)
	}
	p := c.launch(n, n == 1)
	select {
	case <-p.ready:
		c.members[n-1].running = p
		return nil
	case err := <-p.done:
		p.cancel()
		return fmt.Errorf("node %d: %w", n, err)
	case <-time.After(waitTimeout):
		p.cancel()
		return fmt.Errorf("node %d does not serve after %v: %w", n, waitTimeout, <-p.done)
	}
}

// launch starts node n. If bootstrap is true, a node with empty directories creates a new cluster.
func (c *Cluster) launch(n int, bootstrap bool) *process {
	m := c.members[n-1]
	if m.host == nil {
		m.host = c.Net.AddHost(c.Addr(n))
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &process{cancel: cancel, done: make(chan error, 1), ready: make(chan node.Addresses, 1)}
	cfg := c.config(n)
	cfg.Ready = func(a node.Addresses) { p.ready <- a }
	cfg.Init = bootstrap
	// Ask for the admin credential only if no earlier start has written it.
	if _, err := os.Stat(c.AdminFile); bootstrap && errors.Is(err, os.ErrNotExist) {
		cfg.AdminCredentialOut = c.AdminFile
	}
	go func() { p.done <- node.Run(ctx, cfg) }() // cancel ends it; Stop or Close waits for it
	return p
}

func (c *Cluster) config(n int) node.Config {
	m := c.members[n-1]
	cfg := node.Config{
		DataDir: dataDir, Keyfile: c.Keyfile(), Version: "bubble", Net: m.host, FS: m.dirs.Disk,
		Listen: c.hostPort(n, clientPort), ListenPeer: c.hostPort(n, peerPort),
		ListenHTTP: c.hostPort(n, httpPort),
		Logger:     slog.New(slog.NewTextHandler(c.opts.Log, nil)).With("node", n),
		Tunables:   node.DefaultTunables(), Identity: string(m.dirs.Identity),
		WallMs: func() int64 { return time.Now().UnixMilli() + m.skewMs.Load() },
	}
	cfg.CacheBytes, cfg.Workers = 8<<20, c.opts.Workers
	if c.opts.TinyCaches {
		cfg.LeaderCacheBytes = 8 << 10
	}
	if c.opts.Tune != nil {
		c.opts.Tune(&cfg.Tunables)
	}
	if c.opts.Amend != nil {
		c.opts.Amend(n, &cfg)
	}
	if c.opts.WrapFS != nil {
		cfg.FS = c.opts.WrapFS(n, m.dirs.Disk)
	}
	return cfg
}

// SetClock offsets the wall clock of node n by d. If d is positive, the clock is ahead. 0 removes the offset.
func (c *Cluster) SetClock(n int, d time.Duration) { c.members[n-1].skewMs.Store(d.Milliseconds()) }

// invite prepares node n's identity directory, so that the node joins the cluster when it starts. It does nothing if
// the node already belongs to a cluster.
func (c *Cluster) invite(n int) error {
	if n == 1 {
		return nil
	}
	var join []string
	for other := 1; other <= c.Len(); other++ {
		if other != n {
			join = append(join, c.hostPort(other, peerPort))
		}
	}
	return node.Invite(c.Keyfile(), c.Dirs(1).Identity, c.Dirs(n).Identity, join)
}

// Stop shuts a node down gracefully, as an operator does, and waits for its end.
func (c *Cluster) Stop(n int) error {
	m := c.members[n-1]
	p := m.running
	m.running = nil
	p.cancel()
	if err := <-p.done; err != nil {
		return fmt.Errorf("stop node %d: %w", n, err)
	}
	return nil
}

// PowerLoss cuts the power of the given nodes simultaneously. They leave the network at once, and their disks keep only
// synced data (I1). Their goroutines end later, but can no longer reach any other host.
func (c *Cluster) PowerLoss(nodes ...int) {
	for _, n := range nodes {
		m := c.members[n-1]
		disk, ok := m.dirs.Disk.(*engine.CrashableFS)
		if !ok {
			panic("bubble: PowerLoss does not work with UntrackedDisks")
		}
		m.host.PowerLoss()
		m.host = nil
		m.dirs.Disk = disk.CrashClone()
		if m.running != nil {
			m.running.cancel()
			c.unpowered = append(c.unpowered, m.running)
			m.running = nil
		}
	}
}

// Reap returns the error of a node that has ended by itself, or nil. It then restarts the node's machine at once, because the end
// of a process also ends the goroutines that the node has left behind, and resets its connections.
func (c *Cluster) Reap(n int) error {
	p := c.members[n-1].running
	if p == nil {
		return nil
	}
	select {
	case err := <-p.done:
		p.done <- err // for Close
		c.members[n-1].host.resetPeers()
		c.PowerLoss(n)
		c.members[n-1].host = c.Net.AddHost(c.Addr(n)) // refuses connections
		return err
	default:
		return nil
	}
}

// Running reports whether a node runs.
func (c *Cluster) Running(n int) bool { return c.members[n-1].running != nil }

// Isolate cuts all links of a node in both directions. If spareClients is true, the links to the clients keep working.
func (c *Cluster) Isolate(n int, spareClients bool) {
	for other := 1; other <= c.Len(); other++ {
		if other != n {
			c.Net.Cut(c.Addr(n), c.Addr(other))
			c.Net.Cut(c.Addr(other), c.Addr(n))
		}
	}
	if !spareClients {
		c.Net.Cut(c.Addr(n), c.ClientAddr())
		c.Net.Cut(c.ClientAddr(), c.Addr(n))
	}
}

// Close closes all clients, stops all nodes, and returns their errors.
func (c *Cluster) Close() error {
	errs := []error{c.CloseClients()}
	for n := range c.members {
		if c.Running(n + 1) {
			errs = append(errs, c.Stop(n+1))
		}
	}
	for _, p := range c.unpowered {
		<-p.done // the error does not matter: the node had lost its power
	}
	return errors.Join(errs...)
}

// ClientOptions implements observe.Cluster.
func (c *Cluster) ClientOptions() client.Options {
	o := client.Options{Dial: c.clientHost.Dial}
	for n := range max(c.opts.EndpointCount, len(c.members)) {
		o.Endpoints = append(o.Endpoints, c.hostPort(n+1, clientPort))
	}
	return o
}

// WaitHealthy waits until exactly the given number of nodes are live, and each range has a leader and all its replicas.
func (c *Cluster) WaitHealthy(ctx context.Context, live int) error {
	const label = "wait for a healthy cluster"
	return c.WaitStatus(ctx, waitTimeout, label, func(s *vipkvpb.StatusResponse) string {
		if observe.UnhealthyReason(s, live) != "" || len(observe.LiveNodes(s)) > live {
			return fmt.Sprintf("want %d live nodes: %v", live, s)
		}
		return ""
	})
}

// LastRangeLeader waits until the last range in key order has a leader on a running node, and returns that node.
// Tenants' data is at the end of the key space, so this range holds some of it.
func (c *Cluster) LastRangeLeader(ctx context.Context) (n int, err error) {
	err = c.WaitRanges(ctx, waitTimeout, "find the leader", func(ranges observe.Ranges) string {
		if n = int(ranges[len(ranges)-1].LeaderStore); n == 0 || !c.Running(n) {
			return fmt.Sprintf("no running leader; the reported store is %d", n)
		}
		return ""
	})
	return n, err
}
