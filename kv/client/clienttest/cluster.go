package clienttest

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/porttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// rangeID is the id of the cluster's only range.
const rangeID = 2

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
	rules     map[string]authz.Rule

	mu struct {
		sync.Mutex
		servers []*server // by node; nil: stopped
		leader  int       // index of the node that leads the only range
		forward bool      // the other nodes execute calls too, instead of answering NotLeader
		before  Fault     // see Before
		after   Fault     // see After
		calls   []Call    // all calls so far
		store   store
		signer  *signer
		resumed int // connections that resumed a TLS session

		afterAppend func(stream string) error // see AfterAppend
	}
}

// server is the server of one node.
type server struct {
	*grpc.Server
	pipes *pipe.Server
}

// AdminCredential returns the cluster's admin credential.
func (c *Cluster) AdminCredential() string { return credentialText(0, c.Authority()) }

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
	c.rules = authz.Rules()
	c.mu.servers = make([]*server, n)
	c.mu.forward = true
	c.mu.signer = newSigner(c.tb)
	c.mu.store = newStore(c.mu.signer.root)
	for range n {
		c.addrs = append(c.addrs, porttest.Reserve(c.tb))
	}
	for i := range n {
		c.StartNode(i)
	}
	c.tb.Cleanup(func() {
		for i := range n {
			c.StopNode(i)
		}
	})
	return c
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
		grpc.MaxRecvMsgSize(32<<20))
	n, methods := &node{c}, new(pipe.Methods)
	for _, r := range []grpc.ServiceRegistrar{s, methods} {
		vipkvpb.RegisterKVServer(r, &kvServer{node: n})
		vipkvpb.RegisterStreamsServer(r, &streamsServer{node: n})
		vipkvpb.RegisterConversationsServer(r, &conversationsServer{node: n})
		vipkvpb.RegisterWatchServer(r, &watchServer{node: n, intercept: c.interceptor(i)})
		vipkvpb.RegisterAdminServer(r, &adminServer{node: n})
	}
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
func (c *Cluster) SetAhead(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.store.ahead = d
}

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
	c.mu.Lock()
	defer c.mu.Unlock()
	_, credential, err := c.mu.store.createTenant(name)
	if err != nil {
		c.tb.Fatal(err)
	}
	return credential
}

// interceptor returns the interceptor of node i. It records each call, runs the Faults, and answers NotLeader if node i
// is not the leader and forwarding is off (see Lead).
func (c *Cluster) interceptor(i int) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
		call := Call{Node: i, Method: info.FullMethod[strings.LastIndexByte(info.FullMethod, '/')+1:], Request: req}
		if outerMethod, _ := grpc.Method(ctx); strings.HasPrefix(outerMethod, "/vipkv.v1.Pipe/") {
			call.Piped = true
		}
		if r, ok := req.(interface{ GetRequestId() *vipkvpb.RequestId }); ok {
			call.RequestID = string(r.GetRequestId().GetId())
		}
		c.mu.Lock()
		c.mu.calls = append(c.mu.calls, call)
		before, after := c.mu.before, c.mu.after
		refuse := !c.mu.forward && i != c.mu.leader && call.Method != "Locate" &&
			!strings.Contains(info.FullMethod, "Admin")
		leaderAddr := c.addrs[c.mu.leader]
		c.mu.Unlock()
		if before != nil {
			if err := before(ctx, call); err != nil {
				return nil, rpcerr.Encode(err)
			}
		}
		if refuse {
			return nil, rpcerr.Encode(&rpcerr.NotLeaderError{
				NotLeader: &vipkvpb.NotLeader{RangeId: rangeID, LeaderEndpoint: leaderAddr}})
		}
		ctx, err := c.checkToken(ctx, info.FullMethod, req)
		if err != nil {
			return nil, rpcerr.Encode(err)
		}
		res, err := h(ctx, req)
		if after != nil {
			if err := after(ctx, call); err != nil {
				return nil, rpcerr.Encode(err)
			}
		}
		return res, rpcerr.Encode(err)
	}
}

// node is embedded in each gRPC service, and gives it access to the cluster.
type node struct{ c *Cluster }

// withCaller authenticates the caller and calls f with Cluster.mu held. t is the caller's tenant, or nil for the
// administrator.
func (n *node) withCaller(ctx context.Context, f func(s *store, t *tenant) error) error {
	credential, ok := credentialOf(ctx)
	if !ok {
		return status.Error(codes.Unauthenticated, "no credential")
	}
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	s := &n.c.mu.store
	if t := holderOf(ctx).tenant; t != nil {
		return f(s, t)
	}
	if credential == credentialText(0, s.root) {
		return f(s, nil)
	}
	for _, t := range s.tenants {
		if slices.ContainsFunc(t.credentials, func(c issuedCredential) bool { return c.text == credential }) {
			return f(s, t)
		}
	}
	return status.Error(codes.Unauthenticated, "unknown credential")
}

func credentialOf(ctx context.Context) (text string, ok bool) {
	md, _ := metadata.FromIncomingContext(ctx)
	return strings.CutPrefix(strings.Join(md.Get("authorization"), ","), "Bearer ")
}

// asTenant is like withCaller, but accepts only a tenant's credential.
func (n *node) asTenant(ctx context.Context, f func(s *store, t *tenant) error) error {
	return n.withCaller(ctx, func(s *store, t *tenant) error {
		if t == nil {
			return status.Error(codes.PermissionDenied, "the admin credential cannot access tenants' data")
		}
		return f(s, t)
	})
}

// asAdmin is like withCaller, but accepts only the admin credential.
func (n *node) asAdmin(ctx context.Context, f func(s *store) error) error {
	return n.withCaller(ctx, func(s *store, t *tenant) error {
		if t != nil {
			return status.Error(codes.PermissionDenied, "not the admin credential")
		}
		return f(s)
	})
}
