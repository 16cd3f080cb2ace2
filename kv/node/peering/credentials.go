package peering

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// answerTimeout bounds the called node's side of a handshake, including the wait for the caller's Hello.
const answerTimeout = 5 * time.Second

// handshakesMax bounds the handshakes in progress from one address. The limit is needed because any caller can start a
// handshake: membership is proved only at its end.
const handshakesMax = 256

// Client returns the gRPC transport credentials for connections to the given node. Node id 0 accepts any member.
func (h *Handshaker) Client(node proto.NodeID) credentials.TransportCredentials {
	return transport{h: h, node: node}
}

// Server returns the gRPC transport credentials for the port that other nodes call.
//
// Package node's listener may close an accepted connection until the connection's Keep method is called. A successful
// handshake calls Keep, if the connection has that method.
func (h *Handshaker) Server() credentials.TransportCredentials { return transport{h: h} }

// AnswerAndClose performs one handshake as the called node and closes the connection. A starting node uses it to answer
// handshakes before its gRPC server runs.
func (h *Handshaker) AnswerAndClose(raw net.Conn) {
	if host, _, _ := net.SplitHostPort(raw.RemoteAddr().String()); h.handshakes.begin(host) {
		_, _, _ = h.answer(raw) // the result does not matter: the connection is closed in any case
		h.handshakes.end(host)
	}
	_ = raw.Close()
}

// handshakes counts the handshakes in progress, by address.
type handshakes struct {
	mu     sync.Mutex
	byHost map[string]int
}

// begin counts another handshake from host, or returns false if there are too many.
func (g *handshakes) begin(host string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byHost[host] >= handshakesMax {
		return false
	}
	g.byHost[host]++
	return true
}

func (g *handshakes) end(host string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byHost[host]--; g.byHost[host] == 0 {
		delete(g.byHost, host)
	}
}

// transport implements credentials.TransportCredentials.
type transport struct {
	h    *Handshaker
	node proto.NodeID // the node that ClientHandshake expects; 0: any member
}

// ClientHandshake implements credentials.TransportCredentials.
func (t transport) ClientHandshake(
	ctx context.Context, _ string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	conn, peer, err := t.h.Call(ctx, raw, t.node, internalpb.Purpose_TALK)
	if err != nil {
		return nil, nil, errors.Join(err, raw.Close())
	}
	return conn, peer, nil
}

// ServerHandshake implements credentials.TransportCredentials.
func (t transport) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
	if !t.h.handshakes.begin(host) {
		return nil, nil, errors.Join(errors.New("too many handshakes from one address"), raw.Close())
	}
	defer t.h.handshakes.end(host)
	conn, peer, err := t.h.answer(raw)
	if errors.Is(err, credentials.ErrConnDispatched) {
		return nil, nil, err
	}
	if err != nil {
		return nil, nil, errors.Join(err, raw.Close())
	}
	if k, ok := raw.(interface{ Keep() }); ok {
		k.Keep()
	}
	return conn, peer, nil
}

// Info implements credentials.TransportCredentials.
func (transport) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: alpnProtocol}
}

// Clone implements credentials.TransportCredentials.
func (t transport) Clone() credentials.TransportCredentials { return t }

// OverrideServerName implements credentials.TransportCredentials. It does nothing: members are identified by their ids.
func (transport) OverrideServerName(string) error { return nil }
