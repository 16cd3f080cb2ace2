package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/dial"
	"github.com/vipkv/vipkv/proto/pipe"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// peerMessageBytesMax bounds one message between nodes. A log entry of up to 32 MiB is sent in one piece, together with
// up to 1 MiB of other entries. Two other messages grow with the cluster: a heartbeat lists the ranges that a store
// leads, and the placement driver's view of the cluster lists all ranges.
const peerMessageBytesMax = 64 << 20

// connections holds one gRPC connection to each other node. The two most frequent kinds of call, commands and requests
// for timestamps, travel on a pipe: a gRPC stream that carries many calls (package pipe). Calls that wait for a change
// get further connections (dial.Waits).
type connections struct {
	dialer     *dial.Dialer
	connect    dial.Func
	handshaker *peering.Handshaker

	mu     sync.Mutex
	open   map[member.Target]*dial.Conn
	closed bool
	// closing has the goroutines that close connections. That takes seconds if the other node does not read.
	closing sync.WaitGroup
}

func newConnections(network Network) *connections {
	if names, ok := network.(NameService); ok {
		d := dial.NewOver(names.LookUp, network.Dial)
		return &connections{dialer: d, connect: d.TCP, open: map[member.Target]*dial.Conn{}}
	}
	d := dial.New()
	return &connections{dialer: d, connect: connectFunc(d, network), open: map[member.Target]*dial.Conn{}}
}

// connectFunc returns the function that connects to other nodes: through network or, if that is nil, by TCP. Nodes
// ignore the proxy variables, which machines have for downloads.
func connectFunc(d *dial.Dialer, network Network) dial.Func {
	if network != nil {
		return network.Dial
	}
	return d.TCP
}

// errClosed means that this node is stopping.
var errClosed = errors.New("the connections to other nodes are closed")

// dial returns the connection to another node. Connections are made when they are needed, and stay open until
// connections.close or connections.forget is called.
func (c *connections) dial(to member.Target) (grpc.ClientConnInterface, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn := c.open[to]; conn != nil {
		return conn, nil
	}
	if c.closed { // a gRPC handler may still dial after close; its connection would never be closed
		return nil, errClosed
	}
	conn, err := c.newClient(to)
	if err != nil {
		return nil, err
	}
	main := pipe.NewPeer(conn, peerMessageBytesMax,
		internalpb.Ranges_Execute_FullMethodName, internalpb.Ranges_ExecuteAll_FullMethodName,
		internalpb.Ranges_Poll_FullMethodName, internalpb.Placement_Timestamps_FullMethodName)
	c.open[to] = dial.NewConn(main, peerStreamsMax, func() (*grpc.ClientConn, error) { return c.newClient(to) })
	return c.open[to], nil
}

// newClient returns a new gRPC connection to another node.
func (c *connections) newClient(to member.Target) (*grpc.ClientConn, error) {
	options := append(c.dialer.Options(c.connect, c.handshaker.Client(to.Node), dial.PeerPace()),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(peerMessageBytesMax), grpc.MaxCallSendMsgSize(peerMessageBytesMax)),
		grpc.WithInitialWindowSize(1<<20), grpc.WithInitialConnWindowSize(4<<20),
	)
	conn, err := grpc.NewClient("passthrough:///"+to.Addr, options...)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", to.Addr, err)
	}
	return conn, nil
}

// forget closes the connections to a node, because the node was removed or now runs as another process. It also closes
// the connections that were dialled without a node id, since they may lead to that node.
func (c *connections) forget(node proto.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for to, conn := range c.open {
		if to.Node == node || to.Node == 0 {
			c.closing.Go(func() { _ = conn.Close() }) // fails only if it is closed already
			delete(c.open, to)
		}
	}
}

func (c *connections) close() {
	defer c.dialer.Close()
	defer c.closing.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, conn := range c.open {
		c.closing.Go(func() { _ = conn.Close() }) // fails only if it is closed already
	}
	clear(c.open)
}

// handshake connects to a node, performs the handshake of package peering, and closes the connection without making a
// call. It returns the identity of the other side. gate.probe and gate.checkIn use it.
func (c *connections) handshake(
	ctx context.Context, to member.Target, purpose internalpb.Purpose,
) (peering.Peer, error) {
	raw, err := c.connect(ctx, to.Addr)
	if err != nil {
		return peering.Peer{}, err
	}
	defer func() { _ = raw.Close() }() // the result of the handshake is already known
	_, other, err := c.handshaker.Call(ctx, raw, to.Node, purpose)
	return other, err
}
