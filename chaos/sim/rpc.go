package sim

import (
	"context"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
)

// services are the RPC handlers of a process, by method name.
type services map[string]func(ctx context.Context, decode func(any) error) (any, error)

// registrar adds the methods of gRPC services to a map of handlers. interceptor may be nil.
type registrar struct {
	services    services
	interceptor grpc.UnaryServerInterceptor
}

// RegisterService implements grpc.ServiceRegistrar.
func (r registrar) RegisterService(desc *grpc.ServiceDesc, server any) {
	for _, m := range desc.Methods {
		name := "/" + desc.ServiceName + "/" + m.MethodName
		r.services[name] = func(ctx context.Context, decode func(any) error) (any, error) {
			return m.Handler(server, ctx, decode, r.interceptor)
		}
	}
}

// call runs the handler of one RPC in a fiber of the serving process.
func (s services) call(ctx context.Context, method string, data []byte) (resp any, err error) {
	if s[method] == nil {
		return nil, grpcstatus.Error(codes.Unavailable, "the process is not serving yet")
	}
	return s[method](ctx, func(req any) error { return gproto.Unmarshal(data, req.(gproto.Message)) })
}

func marshal(m any) []byte {
	return must(gproto.MarshalOptions{Deterministic: true}.Marshal(m.(gproto.Message)))
}

// conn is a connection from the process p to a store. It implements grpc.ClientConnInterface.
type conn struct {
	c    *cluster
	p    *process
	from int // the caller's number in the network
	to   *store
}

// NewStream implements grpc.ClientConnInterface. Real nodes stream raft messages and range snapshots; here they go
// through network.send.
func (n *conn) NewStream(
	context.Context, *grpc.StreamDesc, string, ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return nil, errors.New("the simulation does not support gRPC streams")
}

// reply holds the response to one RPC. data and failed are valid once done is closed.
type reply struct {
	done   chan struct{}
	data   []byte // the encoded response or, if failed is true, the encoded status
	failed bool
}

// Invoke implements grpc.ClientConnInterface.
func (n *conn) Invoke(
	ctx context.Context, method string, args, resp any, opts ...grpc.CallOption,
) error {
	if err := ctx.Err(); err != nil {
		return grpcstatus.FromContextError(err).Err()
	}
	for _, o := range opts {
		if p, ok := o.(grpc.PeerCallOption); ok { // a peer address shows that the request was sent
			p.PeerAddr.Addr = &net.TCPAddr{Port: addressBase + int(n.to.id)}
		}
	}
	r := &reply{done: make(chan struct{})}
	n.send(ctx, method, marshal(args), r)
	if err := n.p.Await(ctx, r.done); err != nil {
		return grpcstatus.FromContextError(err).Err()
	}
	if r.failed {
		s := grpcstatus.New(codes.OK, "").Proto()
		mustSucceed(gproto.Unmarshal(r.data, s))
		return grpcstatus.ErrorProto(s)
	}
	return gproto.Unmarshal(r.data, resp.(gproto.Message))
}

// send delivers the request to the other process and the response back, unless the network loses one of them. The
// network may duplicate a request; the server handles it once, as on a real connection.
func (n *conn) send(ctx context.Context, method string, data []byte, r *reply) {
	md, _ := metadata.FromOutgoingContext(ctx)
	at, hasDeadline := deadline(ctx)
	delivered := false
	n.transmit(n.from, int(n.to.id), method, data, func(data []byte) {
		if delivered {
			return
		}
		delivered = true
		if !n.to.up {
			if n.p.r.IntN(4) > 0 { // otherwise the caller times out
				n.respond(r, nil, grpcstatus.Error(codes.Unavailable, "connection refused"))
			}
			return
		}
		n.to.runIfAlive(n.to.boots, func() {
			f := n.to.front
			f.proc.Go(func() {
				ctx := metadata.NewIncomingContext(context.Background(), md)
				if n.from <= len(n.c.stores) { // the caller is a node: identify it, as its certificate would
					caller := peering.Peer{Member: authority.Member{Node: proto.NodeID(n.from)}}
					ctx = peer.NewContext(ctx, &peer.Peer{AuthInfo: caller})
				}
				if hasDeadline {
					ctx = &virtualContext{Context: ctx, k: n.c.k, at: at}
				}
				resp, err := f.services.call(ctx, method, data)
				if !f.proc.dead {
					n.respond(r, resp, err)
				}
			})
		})
	})
}

// respond sends the response or the error of an RPC to the caller.
func (n *conn) respond(r *reply, resp any, err error) {
	if err != nil {
		resp = grpcstatus.Convert(err).Proto()
	}
	n.transmit(int(n.to.id), n.from, "answer", marshal(resp), func(data []byte) {
		n.p.after(0, "answered", func() {
			if !tryReceive(r.done) { // the network may duplicate a response
				r.data, r.failed = data, err != nil
				close(r.done)
			}
			n.p.poll()
		})
	})
}

// transmit sends a request or a response through the network. Until all initial stores have joined, no message is
// lost: a store that misses the response to its join would join again under another id.
func (n *conn) transmit(from, to int, kind string, data []byte, deliver func([]byte)) {
	if n.c.formed {
		n.c.net.send(from, to, kind, data, deliver)
		return
	}
	n.c.k.after(between(n.p.r, n.c.o.LatencyLo, n.c.o.LatencyHi), to, kind, func() { deliver(data) })
}

// addressBase is added to a store's id to give the TCP port in the store's address.
const addressBase = 7000

func address(id proto.StoreID) string { return fmt.Sprintf("127.0.0.1:%d", addressBase+id) }

// addresses lists the addresses of all stores.
func (c *cluster) addresses() (all []string) {
	for _, s := range c.stores {
		all = append(all, address(s.id))
	}
	return all
}

// connect returns a connection from p, whose number in the network is node, to addr. If no store has addr, it returns
// Unavailable, as the first call on a real connection would.
func (c *cluster) connect(p *process, node int, addr string) (grpc.ClientConnInterface, error) {
	for _, s := range c.stores {
		if address(s.id) == addr {
			return &conn{c: c, p: p, from: node, to: s}, nil
		}
	}
	return nil, grpcstatus.Errorf(codes.Unavailable, "no store has the address %s", addr)
}
