package member

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/dial"
	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// onBehalfHeader is the gRPC header in which a relaying node names the original caller.
const onBehalfHeader = "vipkv-on-behalf-of"

// waitsHeader tells a relaying node that the call has the option dial.Waits.
const waitsHeader = "vipkv-waits"

// conn is the connection to another node. Unary calls normally use the direct connection. While the node does not
// answer pings, they are relayed through a third node. gRPC streams, which carry raft messages and range snapshots,
// always use the direct connection.
type conn struct {
	grpc.ClientConnInterface // the direct connection
	to                       Target
	links                    *links
}

// connect returns the connection to another node.
func (l *links) connect(to Target) (grpc.ClientConnInterface, error) {
	direct, err := l.dial(to)
	if err != nil {
		return nil, err
	}
	return &conn{direct, to, l}, nil
}

// connectStore returns the connection to the node that has the given store.
func (l *links) connectStore(store proto.StoreID) (grpc.ClientConnInterface, error) {
	to, err := l.peers.TargetOf(store)
	if err != nil {
		return nil, err
	}
	return l.connect(to)
}

// Invoke implements grpc.ClientConnInterface. It makes one attempt, directly or through a relay. An error code from a
// relayed call means the same as from a direct call; in particular, the call may have been executed despite the error.
func (c *conn) Invoke(
	ctx context.Context, method string, args, reply any, opts ...grpc.CallOption,
) error {
	via, to := c.links.findRelay(c.to)
	if via == nil || !canRelay(method) {
		return c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	}
	relay, err := c.links.dial(via.Target)
	if err != nil {
		return err
	}
	// The order of map entries decides a signature and its length, and a simulated run must repeat exactly.
	request, err := gproto.MarshalOptions{Deterministic: true}.Marshal(args.(gproto.Message))
	if err != nil {
		return fmt.Errorf("encode a call of %s: %w", method, err)
	}
	if dial.IsWaiting(opts) {
		ctx = metadata.AppendToOutgoingContext(ctx, waitsHeader, "1")
	}
	send := forward
	if c.links.identity != nil && needsProof(method) {
		send = c.links.invokeSigned
	}
	response, err := send(ctx, relay, to, method, request, opts...)
	if err != nil {
		return err
	}
	fault.Reached("call-relayed")
	if err := gproto.Unmarshal(response, reply.(gproto.Message)); err != nil {
		return fmt.Errorf("decode the answer of %s: %w", method, err)
	}
	return nil
}

// forward makes a call through a relay. The request and the response are encoded.
func forward(
	ctx context.Context, relay grpc.ClientConnInterface, to proto.NodeID, method string, request []byte,
	opts ...grpc.CallOption,
) (response []byte, err error) {
	resp, err := internalpb.NewRelayClient(relay).Forward(ctx,
		&internalpb.ForwardRequest{NodeId: uint64(to), Method: method, Request: request}, opts...)
	return resp.GetResponse(), err
}

// canRelay reports whether calls of a method may go through a third node. That is true only for the Placement and
// Ranges services. Calls of the Relay service itself are never relayed, so a call is relayed at most once.
func canRelay(method string) bool {
	service, _, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	switch service {
	case internalpb.Placement_ServiceDesc.ServiceName, internalpb.Ranges_ServiceDesc.ServiceName:
		return true
	}
	return false
}

// relayServer answers pings and forwards calls between nodes that cannot reach each other.
type relayServer struct {
	internalpb.UnimplementedRelayServer
	links *links
}

// Ping implements internalpb.RelayServer.
func (s *relayServer) Ping(
	ctx context.Context, _ *internalpb.PingRequest,
) (*internalpb.PingResponse, error) {
	s.links.notePing(callerOf(ctx))
	return &internalpb.PingResponse{Reaches: s.links.reached()}, nil
}

// Forward implements internalpb.RelayServer. It calls the target node directly, with the caller's deadline, and ends
// when the caller gives up.
func (s *relayServer) Forward(
	ctx context.Context, req *internalpb.ForwardRequest,
) (*internalpb.ForwardResponse, error) {
	caller := callerOf(ctx)
	if caller == 0 || !canRelay(req.Method) {
		return nil, status.Errorf(codes.PermissionDenied, "node %d may not call %s through another node",
			caller, req.Method)
	}
	to, ok := s.links.find(proto.NodeID(req.NodeId))
	if !ok {
		return nil, status.Errorf(codes.Unavailable, "the address of node %d is not known", req.NodeId)
	}
	direct, err := s.links.dial(to)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	ctx = metadata.AppendToOutgoingContext(ctx, onBehalfHeader, strconv.FormatUint(uint64(caller), 10))
	// Raw has no fields, so a message's bytes pass through it unchanged, as unknown fields.
	request, response := &internalpb.Raw{}, &internalpb.Raw{}
	request.ProtoReflect().SetUnknown(req.Request)
	var opts []grpc.CallOption
	if len(metadata.ValueFromIncomingContext(ctx, waitsHeader)) > 0 {
		opts = append(opts, dial.Waits())
	}
	if err := direct.Invoke(ctx, req.Method, request, response, opts...); err != nil {
		return nil, err
	}
	return &internalpb.ForwardResponse{Response: response.ProtoReflect().GetUnknown()}, nil
}

// callerOf returns the node that made a call: the node at the other end of the connection or, for a relayed call, the
// node that the relay names. It returns 0 if the connection is not from a member. Nothing proves the relay's word; a
// handler that depends on its caller uses checkSender.
func callerOf(ctx context.Context) proto.NodeID {
	from, ok := peering.PeerOf(ctx)
	if !ok {
		return 0
	}
	if v := metadata.ValueFromIncomingContext(ctx, onBehalfHeader); len(v) == 1 {
		if id, err := strconv.ParseUint(v[0], 10, 64); err == nil && id != 0 {
			return proto.NodeID(id)
		}
	}
	return from.Member.Node
}
