package raftstoretest

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// Dir is the directory of a store on its file system.
const Dir = "/store"

// StagedDir is the directory of its staged tables.
const StagedDir = "/staged"

// UserStart is the first key of range 2, the first user range. Range 1, the system range, has all keys before it.
var UserStart = []byte{0, 0, 0, 1}

// Options configures a Cluster.
type Options struct {
	Stores int // the number of stores
	// Mem selects the in-memory engine instead of Pebble on a crashable file system.
	Mem bool
	// Engine changes the options of a Pebble engine before it is opened. It is ignored if Mem is set.
	Engine func(*engine.Options)
	// Config changes a store's config before it is opened.
	Config func(*raftstore.Config)
	// WrapFS wraps a store's file system each time the store starts.
	WrapFS func(id proto.StoreID, disk *engine.CrashableFS) engine.FS
	// Disks holds an existing disk for each store. If it is nil, New creates empty disks and bootstraps store 1. Do not
	// combine it with Mem: the in-memory engine does not keep its data on these disks, and would start empty.
	Disks []*engine.CrashableFS
}

// Cluster is a set of stores.
type Cluster struct {
	T   testing.TB
	Net *Network

	opts        Options
	nodes       []*Node // nodes[i] is store i+1; immutable
	lastRangeID atomic.Uint64
	wg          sync.WaitGroup

	// Crash copies a disk before it stops the store, so the store may acknowledge a write that the copy lacks. acks
	// lets a Writer ignore such acknowledgements. It is locked for reading while a Writer records an acknowledgement,
	// and for writing while Crash copies the disks.
	acks struct {
		sync.RWMutex
		crashes  int // completed calls of Crash
		crashing int // calls of Crash in progress
	}
}

// Node is one store, running or not.
type Node struct {
	ID proto.StoreID
	c  *Cluster

	mu      sync.Mutex
	disk    *engine.CrashableFS
	memDisk *engine.MemDisk
	engine  engine.Engine
	store   *raftstore.Store
	conn    *grpc.ClientConn
	server  *grpc.Server
	cancel  context.CancelFunc
	done    chan error // capacity 1; receives the result of Store.Run
	fatal   []error    // see FatalErrors
}

// New starts a cluster. Unless o.Disks is set, ranges 1 and 2 each have a single replica, on store 1.
func New(t testing.TB, o Options) *Cluster {
	c := &Cluster{T: t, Net: newNetwork(), opts: o}
	c.lastRangeID.Store(uint64(proto.FirstUserRange))
	ctx, cancel := context.WithCancel(context.Background())
	for i := range o.Stores {
		n := &Node{ID: proto.StoreID(i + 1), c: c, disk: engine.NewCrashableMemFS(), memDisk: engine.NewMemDisk()}
		if o.Disks != nil {
			n.disk = o.Disks[i]
		}
		c.nodes = append(c.nodes, n)
		c.Net.queues[n.ID] = make(chan []byte, queueMax)
	}
	for id, q := range c.Net.queues {
		c.wg.Add(1)
		go func() { defer c.wg.Done(); c.deliver(ctx, id, q) }()
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			_ = n.Stop() // tests that check the error have stopped the store themselves
		}
		cancel()
		c.wg.Wait()
	})
	if o.Disks == nil {
		c.bootstrap()
	}
	for _, n := range c.nodes {
		n.Start()
	}
	return c
}

// Descriptors returns the initial descriptors of ranges 1 and 2.
func Descriptors() []*internalpb.Descriptor {
	one := func(id proto.RangeID, start, end []byte) *internalpb.Descriptor {
		return &internalpb.Descriptor{
			RangeId: uint64(id), Start: start, End: end, Epoch: &internalpb.Epoch{Version: 1, Conf: 1},
			Replicas: []*internalpb.Replica{{StoreId: 1, ReplicaId: 1}}, NextReplicaId: 2,
		}
	}
	return []*internalpb.Descriptor{
		one(proto.SystemRange, nil, UserStart), one(proto.FirstUserRange, UserStart, nil),
	}
}

func (c *Cluster) bootstrap() {
	n := c.nodes[0]
	e, _, err := n.openEngine()
	if err != nil {
		c.T.Fatal(err)
	}
	var b storage.Batch
	for _, d := range Descriptors() {
		if err := replica.Bootstrap(&b, d, 0, 0); err != nil {
			c.T.Fatal(err)
		}
	}
	if err := e.Commit(&b, true); err != nil {
		c.T.Fatal(err)
	}
	if err := e.Close(); err != nil {
		c.T.Fatal(err)
	}
}

// EngineOptions returns options with small sizes, so that the engine flushes and compacts often.
func EngineOptions(fs engine.FS) engine.Options {
	return engine.Options{FS: fs, CacheBytes: 1 << 20, MemTableBytes: 256 << 10}
}

func (n *Node) openEngine() (engine.Engine, engine.FS, error) {
	var fs engine.FS = n.disk
	if n.c.opts.WrapFS != nil {
		fs = n.c.opts.WrapFS(n.ID, n.disk)
	}
	if n.c.opts.Mem {
		e, err := engine.OpenMem(n.memDisk, EngineOptions(fs))
		return e, fs, err
	}
	o := EngineOptions(fs)
	if n.c.opts.Engine != nil {
		n.c.opts.Engine(&o)
	}
	e, err := engine.OpenPebble(Dir, o)
	return e, fs, err
}

// Config returns a store's config for tests: with short intervals, small tables and no automatic splits.
func Config(id proto.StoreID, e engine.Engine, fs engine.FS) raftstore.Config {
	cfg := raftstore.DefaultConfig()
	cfg.Store, cfg.Engine, cfg.FS, cfg.SnapshotDir = id, e, fs, "/incoming"
	cfg.StagedDir = StagedDir
	cfg.TickInterval = 20 * time.Millisecond
	cfg.SplitInterval = 50 * time.Millisecond
	cfg.SplitBytes = 0
	cfg.SnapshotTableBytes = 1 << 16
	return cfg
}

// Start opens the store and runs it.
func (n *Node) Start() {
	n.c.T.Helper()
	if err := n.TryStart(); err != nil {
		n.c.T.Fatalf("start store %d: %v", n.ID, err)
	}
}

// TryStart is Start, but returns an error instead of failing the test.
func (n *Node) TryStart() error {
	e, fs, err := n.openEngine()
	if err != nil {
		return err
	}
	cfg := Config(n.ID, e, fs)
	cfg.Transport = &endpoint{n.c, n.ID}
	cfg.AllocateRange = func(context.Context) (proto.RangeID, error) { return proto.RangeID(n.c.lastRangeID.Add(1)), nil }
	cfg.OnFatal = func(err error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.fatal = append(n.fatal, err)
	}
	if n.c.opts.Config != nil {
		n.c.opts.Config(&cfg)
	}
	s, err := raftstore.Open(cfg)
	if err != nil {
		_ = e.Close()
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }() // Stop ends it
	n.mu.Lock()
	defer n.mu.Unlock()
	n.engine, n.store, n.cancel, n.done = e, s, cancel, done
	return n.serveLocked(s)
}

// serveLocked starts the server that receives range snapshots from other stores.
func (n *Node) serveLocked(s *raftstore.Store) error {
	l := bufconn.Listen(1 << 20)
	n.server = grpc.NewServer()
	internalpb.RegisterRaftServer(n.server, &raftServer{store: s})
	server := n.server
	go func() { _ = server.Serve(l) }() // Stop ends it
	var err error
	n.conn, err = grpc.NewClient("passthrough:///store", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	return err
}

type raftServer struct {
	internalpb.UnimplementedRaftServer
	store *raftstore.Store
}

func (r *raftServer) Snapshot(stream internalpb.Raft_SnapshotServer) error {
	return r.store.ReceiveSnapshot(stream)
}

// Stop shuts the store down cleanly and returns the error of Store.Run. It does nothing if the store does not run.
func (n *Node) Stop() error {
	n.mu.Lock()
	if n.store == nil {
		n.mu.Unlock()
		return nil
	}
	e, cancel, done, server, conn := n.engine, n.cancel, n.done, n.server, n.conn
	n.store, n.engine, n.conn = nil, nil, nil
	n.mu.Unlock()
	cancel()
	err := <-done
	_ = conn.Close()
	server.Stop()
	_ = e.Close() // a failed engine returns its error again
	return err
}

// Store returns the running store, or nil.
func (n *Node) Store() *raftstore.Store {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.store
}

// Engine returns the engine of the running store, or nil.
func (n *Node) Engine() engine.Engine {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.engine
}

// Disk returns the store's file system. With Options.Mem, it does not hold the engine's data.
func (n *Node) Disk() *engine.CrashableFS {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.disk
}

// SetDisk replaces the file system of a stopped store.
func (n *Node) SetDisk(d *engine.CrashableFS) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disk = d
}

// FatalErrors returns the errors with which OnFatal was called.
func (n *Node) FatalErrors() []error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return append([]error(nil), n.fatal...)
}

// snapshotConn returns the connection to the store's range snapshot server, or nil if the store is not running.
func (n *Node) snapshotConn() *grpc.ClientConn {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.conn
}

// Node returns the node with the given store.
func (c *Cluster) Node(id proto.StoreID) *Node { return c.nodes[id-1] }

// Nodes returns all nodes.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Crash simulates a power loss on the given stores, at about the same moment. The stores stay down, and their disks
// hold only the synced bytes. Crash also heals all network links of these stores, including those that were cut before
// the call.
func (c *Cluster) Crash(ids ...proto.StoreID) {
	c.acks.Lock()
	for _, id := range ids {
		c.Net.SetIsolated(id, true)
	}
	disks, fatal := make([]*engine.CrashableFS, len(ids)), make([][]error, len(ids))
	for i, id := range ids {
		disks[i], fatal[i] = c.Node(id).Disk().CrashClone(), c.Node(id).FatalErrors()
		if c.opts.Mem {
			c.Node(id).memDisk.Crash(0)
		}
	}
	c.acks.crashing++
	c.acks.Unlock()
	defer func() {
		c.acks.Lock()
		defer c.acks.Unlock()
		c.acks.crashing--
		c.acks.crashes++
	}()
	for i, id := range ids {
		n := c.Node(id)
		_ = n.Stop() // errors do not matter: the disk is replaced by its copy
		n.SetDisk(disks[i])
		n.mu.Lock()
		n.fatal = fatal[i] // the store runs on for a moment without power, and its writes then fail
		n.mu.Unlock()
	}
	for _, id := range ids {
		c.Net.SetIsolated(id, false)
	}
}

// Wait polls until ok returns true. It fails the test after waitMax.
func (c *Cluster) Wait(what string, ok func() bool) {
	c.T.Helper()
	Wait(c.T, what, ok)
}

// waitMax is the timeout of Wait.
const waitMax = 30 * time.Second

// Wait polls until ok returns true. It fails the test after waitMax.
func Wait(t testing.TB, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(waitMax)
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("waited too long: %s", what)
		}
		<-tick.C
	}
}

// WaitNil polls until f returns nil. It fails the test with f's last error after about waitMax.
func (c *Cluster) WaitNil(what string, f func() error) {
	c.T.Helper()
	deadline := time.Now().Add(waitMax)
	Wait(c.T, what, func() bool {
		err := f()
		if err != nil && time.Now().After(deadline.Add(-time.Second)) {
			c.T.Fatalf("%s: %v", what, err)
		}
		return err == nil
	})
}
