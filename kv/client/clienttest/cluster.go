package clienttest

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/kv/gateway/inmemory"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/porttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// rangeID is the id of the cluster's only range.
const rangeID = 2

// pipeService is the prefix of the methods that carry other calls.
const pipeService = "/vipkv.v1.Pipe/"

// Call is one RPC that reached a node. Each retry by a client is a separate Call.
type Call struct {
	Node      int    // index into Endpoints
	Method    string // Put, Append, Locate, ...; each watch that starts is one call of Subscribe
	RequestID string // the raw bytes of the id; empty if the request has none
	Request   any
	Piped     bool // the call arrived on a shared gRPC stream (package pipe)
}

// Fault intercepts a call. If it returns an error, the caller gets that error. To make a call hang, a Fault can block
// until ctx ends.
type Fault func(ctx context.Context, c Call) error

// Cluster is several nodes that share one in-memory store.
type Cluster struct {
	tb        testing.TB
	plaintext bool     // the nodes use no TLS
	unary     bool     // the nodes do not offer the Pipe service
	addrs     []string // by node
	services  *inmemory.Services
	executing sync.WaitGroup // the calls inside services

	mu struct {
		sync.Mutex
		servers []*server // by node; nil: stopped
		leader  int       // index of the node that leads the only range
		forward bool      // the other nodes execute calls too, instead of answering NotLeader
		before  Fault     // see Before
		after   Fault     // see After
		calls   []Call    // all calls so far
		closed  bool      // the test has ended
		signer  *signer
		resumed int // connections that resumed a TLS session

		afterAppend func(stream string) error  // see AfterAppend
		locks       map[string][]*vipkvpb.Lock // by tenant; see ShowLocks
	}
}

// server is the server of one node.
type server struct {
	*grpc.Server
	pipes *pipe.Server
}

// AdminCredential returns the cluster's admin credential.
func (c *Cluster) AdminCredential() string { return c.services.AdminCredential() }

// Start starts n nodes, which stop at the end of the test. Node 0 is the leader. The other nodes execute calls too,
// which to a client looks as if they forwarded the calls to the leader.
func Start(tb testing.TB, n int) *Cluster {
	tb.Helper()
	return start(&Cluster{tb: tb}, n)
}

// StartPlaintext is Start without TLS.
func StartPlaintext(tb testing.TB, n int) *Cluster {
	tb.Helper()
	return start(&Cluster{tb: tb, plaintext: true}, n)
}

// StartUnary is like Start, but the nodes accept only unary RPCs. Like nodes of earlier versions, they lack the Pipe
// service, which carries many calls on one gRPC stream.
func StartUnary(tb testing.TB, n int) *Cluster {
	tb.Helper()
	return start(&Cluster{tb: tb, unary: true}, n)
}

func start(c *Cluster, n int) *Cluster {
	c.tb.Helper()
	c.mu.servers = make([]*server, n)
	c.mu.forward = true
	c.mu.signer = newSigner(c.tb)
	c.mu.locks = map[string][]*vipkvpb.Lock{}
	for range n {
		c.addrs = append(c.addrs, porttest.Reserve(c.tb))
	}
	var err error
	c.services, err = inmemory.Start(inmemory.Config{Authority: credential.Fingerprint(c.mu.signer.root), Nodes: c.nodes,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))})
	if err != nil {
		c.tb.Fatal(err)
	}
	c.tb.Cleanup(c.close)
	for i := range n {
		c.StartNode(i)
	}
	return c
}

func (c *Cluster) close() {
	for i := range c.addrs {
		c.StopNode(i)
	}
	c.mu.Lock()
	c.mu.closed = true
	c.mu.Unlock()
	c.executing.Wait()
	c.services.Close()
}

// errStopped is the answer to a call that a Fault has held until after the end of the test.
var errStopped = errors.New("the cluster has stopped")

// enter adds a call to c.executing, unless the cluster has stopped.
func (c *Cluster) enter() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.closed {
		c.executing.Add(1)
	}
	return !c.mu.closed
}

func (c *Cluster) nodes() (nodes []inmemory.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, addr := range c.addrs {
		nodes = append(nodes, inmemory.Node{Address: addr, Up: c.mu.servers[i] != nil, Leads: i == c.mu.leader})
	}
	return nodes
}

// Endpoints returns the nodes' addresses. A node keeps its address when it is stopped and started.
func (c *Cluster) Endpoints() []string { return slices.Clone(c.addrs) }

// StopNode closes a node's connections and its listener.
func (c *Cluster) StopNode(i int) {
	c.mu.Lock()
	s := c.mu.servers[i]
	c.mu.servers[i] = nil
	c.mu.Unlock()
	if s != nil {
		s.pipes.Drain()
		s.Stop()
	}
}

// StartNode starts a node that was stopped.
func (c *Cluster) StartNode(i int) {
	l, err := net.Listen("tcp", c.addrs[i])
	if err != nil {
		c.tb.Fatal(err)
	}
	s := grpc.NewServer(grpc.Creds(c.transport()), grpc.UnaryInterceptor(c.interceptor(i)),
		grpc.StreamInterceptor(c.streamInterceptor(i)), grpc.MaxRecvMsgSize(32<<20))
	methods := new(pipe.Methods)
	c.services.Register(s)
	c.services.Register(methods)
	pipes := pipe.NewServer(methods.Handler(c.interceptor(i)))
	if !c.unary {
		vipkvpb.RegisterPipeServer(s, pipes)
	}
	c.mu.Lock()
	c.mu.servers[i] = &server{s, pipes}
	c.mu.Unlock()
	go s.Serve(l) // ends with StopNode
}

// Lead makes node i the leader. If forward is true, the other nodes execute calls too. If forward is false, they answer
// NotLeader to all calls except Locate and those of the Admin service.
func (c *Cluster) Lead(i int, forward bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.leader, c.mu.forward = i, forward
}

// SetAhead sets how far the cluster's clock is ahead of the machine's. A negative d sets it behind.
//
// Keys, tokens and request ids expire by this clock. Versions never decrease: if the clock moves back after the first
// call, time stands still for keys and request ids until the clock has caught up.
func (c *Cluster) SetAhead(d time.Duration) { c.services.SetAhead(d) }

// Before sets the Fault that runs before each call is executed. A nil f removes the Fault.
func (c *Cluster) Before(f Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.before = f
}

// After sets the Fault that runs after each call is executed. If the Fault returns an error, that error replaces the
// answer. A nil f removes the Fault.
func (c *Cluster) After(f Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.after = f
}

// AfterAppend sets a function that runs after each append of a BatchAppend. If the function returns an error, that
// error replaces the outcome of the append. A nil f removes the function.
func (c *Cluster) AfterAppend(f func(stream string) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.afterAppend = f
}

// Calls returns the calls of a method so far, or all calls if method is empty.
func (c *Cluster) Calls(method string) []Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.mu.calls), func(x Call) bool {
		return method != "" && x.Method != method
	})
}

// Tenant makes a tenant and returns its credential.
func (c *Cluster) Tenant(name string) string {
	text, err := c.services.CreateTenant(context.Background(), name)
	if err != nil {
		c.tb.Fatal(err)
	}
	return text
}
