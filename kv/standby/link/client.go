package link

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	dialTimeout = 3 * time.Second
	// dialStagger is the head start of each address over the next.
	dialStagger = 150 * time.Millisecond
	// slowFailure is the time after which a failed call suggests that the node does not reach a part of its cluster.
	slowFailure = 2 * time.Second
	// idleMax is how long a connection without calls is used again. Its node may fail unnoticed, and the next call would hang.
	idleMax = 3 * time.Second
)

// Dialer connects to the peer's nodes.
type Dialer struct {
	Connect   func(ctx context.Context, address string) (net.Conn, error)
	Handshake func(ctx context.Context, raw net.Conn, admit func(*x509.Certificate) error) (net.Conn, error)
}

// Client calls any one node of the peer. It connects when it is first used, and again after a connection has ended or been idle, or its node
// has failed a call. It implements grpc.ClientConnInterface for unary calls, and is safe for concurrent use.
type Client struct {
	dialer  Dialer
	site    PeerFunc
	dialing chan struct{} // capacity 1; its holder may set current
	current atomic.Pointer[connection]
	closed  atomic.Bool

	received atomic.Int64 // bytes, on all its connections
}

// connection is a gRPC client with exactly one network connection.
type connection struct {
	net.Conn
	calls       *grpc.ClientConn
	used, ended atomic.Bool
	holders     atomic.Int64              // its calls, and 1 while it is Client.current
	received    *atomic.Int64             // Client.received
	releasedAt  atomic.Pointer[time.Time] // when its last call ended
}

// usable reports whether Client.current may take another call.
func (c *connection) usable() bool {
	idle := c.holders.Load() == 1 && time.Since(*c.releasedAt.Load()) > idleMax
	return !idle && !c.ended.Load()
}

func (c *connection) release() {
	c.releasedAt.Store(new(time.Now()))
	if c.holders.Add(-1) == 0 {
		c.shut()
	}
}

func (c *connection) shut() {
	_, _ = c.Close(), c.calls.Close() // they fail only if they are closed already
}

func (c *connection) Close() error {
	c.ended.Store(true)
	return c.Conn.Close()
}

// NewClient returns a client, which must be closed.
func NewClient(d Dialer, site PeerFunc) *Client {
	return &Client{dialer: d, site: site, dialing: make(chan struct{}, 1)}
}

// Invoke implements grpc.ClientConnInterface.
func (c *Client) Invoke(ctx context.Context, method string, req, resp any, options ...grpc.CallOption) error {
	conn, err := c.connect(ctx)
	if err != nil {
		return status.Error(codes.Unavailable, status.Convert(err).Message())
	}
	defer conn.release()
	began := time.Now()
	err = conn.calls.Invoke(ctx, method, req, resp, options...)
	round, _ := resp.(*internalpb.LinkRound)
	failed := err != nil || len(round.GetRound().GetFailures()) > 0
	if status.Code(err) == codes.Unavailable || failed && time.Since(began) > slowFailure {
		conn.ended.Store(true) // its other calls go on
	}
	return err
}

// NewStream implements grpc.ClientConnInterface.
func (c *Client) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

// Reset ends the connection and its calls. The next call may go to another node.
func (c *Client) Reset() {
	if conn := c.current.Swap(nil); conn != nil {
		conn.shut()
	}
}

// Close ends the client for good.
func (c *Client) Close() {
	c.closed.Store(true)
	c.Reset()
}

// connect returns a connection, which the caller must release.
func (c *Client) connect(ctx context.Context) (*connection, error) {
	select {
	case c.dialing <- struct{}{}:
		defer func() { <-c.dialing }()
	case <-ctx.Done():
		return nil, errors.New("none of its nodes has answered in time")
	}
	if conn := c.current.Load(); conn != nil && conn.usable() {
		conn.holders.Add(1)
		return conn, nil
	}
	if old := c.current.Swap(nil); old != nil {
		old.release()
	}
	site, err := c.site(ctx)
	if err != nil {
		return nil, err
	}
	conn := &connection{received: &c.received}
	if conn.Conn, err = c.dialer.dialAny(ctx, site); err != nil {
		return nil, err
	}
	conn.calls, err = grpc.NewClient("passthrough:///peer",
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the connection has TLS already
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			if conn.used.Swap(true) {
				conn.ended.Store(true)
				return nil, net.ErrClosed
			}
			return conn, nil
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax)),
		grpc.WithInitialWindowSize(windowBytes), grpc.WithInitialConnWindowSize(windowBytes))
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	conn.holders.Store(2)
	if c.current.Store(conn); c.closed.Load() {
		c.Reset()
	}
	return conn, nil
}

// dialAny returns a connection to the first of the peer's nodes that completes the handshake.
func (d Dialer) dialAny(ctx context.Context, record *internalpb.PeerRecord) (first net.Conn, _ error) {
	site := record.Peer
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var attempts sync.WaitGroup
	var won atomic.Bool
	unreached, refused := make([]error, len(site.Addresses)), make([]error, len(site.Addresses))
	for place, i := range rand.Perm(len(site.Addresses)) {
		attempts.Go(func() {
			if (wait.Real{}).Sleep(ctx, time.Duration(place)*dialStagger) != nil {
				return
			}
			raw, err := d.Connect(ctx, site.Addresses[i])
			if err != nil {
				unreached[i] = fmt.Errorf("%s: %w", site.Addresses[i], err)
				return
			}
			conn, err := d.Handshake(ctx, raw, func(c *x509.Certificate) error { return checkMember(record, c) })
			if err != nil {
				refused[i] = fmt.Errorf("%s: %w", site.Addresses[i], err)
			} else if !won.Swap(true) {
				first = conn
				cancel()
				return
			}
			_ = raw.Close() // no call was made on it
		})
	}
	if attempts.Wait(); first != nil {
		return first, nil
	}
	return nil, cmp.Or(cmp.Or(refused...), cmp.Or(unreached...), errors.New("none of its nodes has answered in time"))
}
