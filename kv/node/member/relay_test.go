package member

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// callee serves ranges and records the callers.
type callee struct {
	internalpb.UnimplementedRangesServer
	links  *links
	lost   map[string]bool // peer addresses that this node does not reach; set before a round of pings
	caller atomic.Uint64
	answer func(context.Context, *internalpb.ExecuteRequest) (*internalpb.ExecuteResponse, error)
}

func (c *callee) Execute(
	ctx context.Context, req *internalpb.ExecuteRequest,
) (*internalpb.ExecuteResponse, error) {
	c.caller.Store(uint64(callerOf(ctx)))
	return c.answer(ctx, req)
}

// unreachable is the connection to a node behind a cut.
type unreachable struct{ grpc.ClientConnInterface }

func (unreachable) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return status.Error(codes.Unavailable, "no route to host")
}

// open admits all members.
type open struct{}

func (open) Admit(context.Context, authority.Member, peering.Process) error { return nil }

// shakerOf returns the handshaker of a member with this id.
func shakerOf(t *testing.T, signer *authority.Authority, id proto.NodeID) *peering.Handshaker {
	t.Helper()
	home := identity.Dir(t.TempDir())
	own, err := home.EnsurePending()
	if err != nil {
		t.Fatal(err)
	}
	pub, err := authority.PublicKey(own.Key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := signer.SignMember(pub, authority.Member{Node: id, Store: proto.StoreID(id)})
	if err != nil {
		t.Fatal(err)
	}
	if own, err = home.Certify(cert, signer.Certificate()); err != nil {
		t.Fatal(err)
	}
	return peering.New(peering.Config{Identity: *own, Gate: open{}, JoinsMax: 1, Secrets: [][]byte{[]byte("secret")},
		Self: func() peering.Process { return peering.Process{Boot: [16]byte{byte(id)}, Generation: 1} }})
}

// testLinks returns the links of a member, which connects by its handshaker.
func testLinks(t *testing.T, shaker *peering.Handshaker, self string) *links {
	t.Helper()
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p, err := OpenPeers(e)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(to Target) (grpc.ClientConnInterface, error) {
		c, err := grpc.NewClient("passthrough:///"+to.Addr, grpc.WithTransportCredentials(shaker.Client(to.Node)))
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
		}
		return c, err
	}
	return &links{peers: p, dial: dial, self: self, wait: wait.Real{}, log: slog.New(slog.DiscardHandler)}
}

// threeNodes serves three nodes, with ids from 1, that know each other. No pings have been sent.
func threeNodes(t *testing.T, options ...grpc.ServerOption) (nodes [4]*callee) {
	t.Helper()
	signer, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	book := &internalpb.HeartbeatResponse{NodeOfStore: []uint64{1, 1, 2, 2, 3, 3}}
	var listeners []net.Listener
	for id := uint64(1); id <= 3; id++ {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, l)
		book.Nodes = append(book.Nodes, &internalpb.NodeInfo{NodeId: id, PeerAddress: l.Addr().String()})
	}
	for i, l := range listeners {
		shaker := shakerOf(t, signer, proto.NodeID(i+1))
		n := &callee{lost: map[string]bool{}, links: testLinks(t, shaker, book.Nodes[i].PeerAddress)}
		if err := n.links.peers.Update(book); err != nil {
			t.Fatal(err)
		}
		dial := n.links.dial
		n.links.dial = func(to Target) (grpc.ClientConnInterface, error) {
			c, err := dial(to)
			if n.lost[to.Addr] {
				return unreachable{c}, err
			}
			return c, err
		}
		s := grpc.NewServer(append(options, grpc.Creds(shaker.Server()))...)
		internalpb.RegisterRangesServer(s, n)
		internalpb.RegisterRelayServer(s, &relayServer{links: n.links})
		done := make(chan error, 1)
		go func() { done <- s.Serve(l) }()
		t.Cleanup(func() {
			s.Stop()
			<-done
		})
		nodes[i+1] = n
	}
	return nodes
}

// pingAll lets each node ping the others twice, because an answer has the results of the previous round.
func pingAll(nodes [4]*callee) {
	for range 2 {
		for _, n := range nodes[1:] {
			var pings []func()
			for _, k := range n.links.refresh() {
				pings = append(pings, func() { n.links.ping(context.Background(), k) })
			}
			wait.All(wait.Real{}, pings...)
		}
	}
}

func loseEachOther(a, b *callee, lost bool) {
	a.lost[b.links.self], b.lost[a.links.self] = lost, lost
}

func execute(t *testing.T, from *callee, to proto.StoreID, timeout time.Duration) (
	*internalpb.ExecuteResponse, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	conn, err := from.links.connectStore(to)
	if err != nil {
		t.Fatal(err)
	}
	return internalpb.NewRangesClient(conn).Execute(ctx,
		&internalpb.ExecuteRequest{RangeId: 7, Message: []byte("command")})
}

// Two nodes with only the link between them lost could not call each other. Now the call goes through the third node.
// Request, answer, typed errors and the caller's identity arrive as on the direct connection, which is used again
// once it works.
func TestCallsGoAroundACut(t *testing.T) {
	nodes := threeNodes(t)
	one, two := nodes[1], nodes[2]
	two.answer = func(_ context.Context, req *internalpb.ExecuteRequest) (*internalpb.ExecuteResponse, error) {
		if string(req.Message) != "command" || req.RangeId != 7 {
			t.Errorf("the request came as %v", req)
		}
		return &internalpb.ExecuteResponse{Message: []byte("response")}, nil
	}
	for _, cut := range []bool{false, true, false} {
		loseEachOther(one, two, cut)
		pingAll(nodes)
		if through, _ := one.links.findRelay(Target{Addr: two.links.self}); cut != (through != nil && through.Node == 3) {
			t.Errorf("cut %v: calls go through %v", cut, through)
		}
		resp, err := execute(t, one, 2, time.Minute)
		if err != nil || string(resp.GetMessage()) != "response" || two.caller.Load() != 1 {
			t.Errorf("cut %v: %v, %v; the caller is node %d", cut, resp, err, two.caller.Load())
		}
	}
	loseEachOther(one, two, true)
	pingAll(nodes)
	two.answer = func(context.Context, *internalpb.ExecuteRequest) (*internalpb.ExecuteResponse, error) {
		return nil, rpcerr.Encode(&rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: 7, LeaderStore: 3}})
	}
	_, err := execute(t, one, 2, time.Minute)
	if nl, ok := rpcerr.Decode(err).(*rpcerr.NotLeaderError); !ok || nl.RangeId != 7 || nl.LeaderStore != 3 {
		t.Errorf("a typed error came as %v", err)
	}
}

// A relayed call has its caller's deadline, and it ends when the caller gives up.
func TestRelayedCallEndsWithItsCaller(t *testing.T) {
	nodes := threeNodes(t)
	loseEachOther(nodes[1], nodes[2], true)
	pingAll(nodes)
	left, ended := make(chan time.Duration, 1), make(chan struct{})
	nodes[2].answer = func(ctx context.Context, _ *internalpb.ExecuteRequest) (*internalpb.ExecuteResponse, error) {
		deadline, _ := ctx.Deadline()
		left <- time.Until(deadline)
		<-ctx.Done()
		close(ended)
		return nil, ctx.Err()
	}
	if _, err := execute(t, nodes[1], 2, time.Second); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("%v", err)
	}
	if d := <-left; d <= 0 || d > time.Second {
		t.Errorf("the call had %v left", d)
	}
	<-ended
}

// Only calls to ranges and to the placement driver are relayed, at most once, and only for members.
func TestRelayRefuses(t *testing.T) {
	nodes := threeNodes(t)
	pingAll(nodes)
	conn, err := nodes[1].links.dial(Target{Addr: nodes[3].links.self})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		method string
		code   codes.Code
	}{
		{internalpb.Relay_Forward_FullMethodName, codes.PermissionDenied},
		{internalpb.Raft_Messages_FullMethodName, codes.PermissionDenied},
		{"", codes.PermissionDenied},
		{internalpb.Ranges_AdminRange_FullMethodName, codes.Unimplemented}, // says node 2, which was called
	} {
		_, err := internalpb.NewRelayClient(conn).Forward(t.Context(),
			&internalpb.ForwardRequest{NodeId: 2, Method: c.method})
		if status.Code(err) != c.code {
			t.Errorf("%q: %v", c.method, err)
		}
	}
	// Only a member can call for another one.
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(onBehalfHeader, "1"))
	if id := callerOf(ctx); id != 0 {
		t.Errorf("taken for node %d", id)
	}
}
