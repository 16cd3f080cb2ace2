package lifecycle

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/wait"
)

// wire sees all that a sequence sends through the SDK. It counts the RPCs that succeed, and keeps the last one, so that
// a retry can send it again byte for byte.
type wire struct {
	mu    sync.Mutex
	calls map[string]int // by "Service.Method"
	last  exchange
	conns []*pipe.Conn
	via   *pipe.Conn // if set, it carries all calls
}

// exchange is a call that has succeeded.
type exchange struct {
	conn              *pipe.Conn
	method            string
	header            metadata.MD // with the credential
	request, response pb.Message
}

// open returns a client with the admin credential whose calls pass w.
func (w *wire) open(ctx context.Context, c *bubble.Cluster) (*client.Client, error) {
	o := c.ClientOptions()
	var err error
	if o.Credential, err = c.AdminCredential(); err != nil {
		return nil, err
	}
	plain, err := c.Open(o.Credential)
	if err != nil {
		return nil, err
	}
	authority, err := plain.Authority(ctx)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(authority)
	o.Timeout = patience
	o.World = &client.World{Wait: wait.Real{}, Now: time.Now, Clock: time.Now, Draw: rand.Int64N,
		Connect: func(addr string) (grpc.ClientConnInterface, error) {
			conn, err := grpc.NewClient("passthrough:///"+addr,
				grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return o.Dial(ctx, addr) }),
				grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots})),
				grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: time.Second}),
				grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: time.Second,
					Backoff: backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 2, MaxDelay: time.Second}}))
			if err != nil {
				return nil, err
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.conns = append(w.conns, pipe.New(conn))
			return tappedConn{w.conns[len(w.conns)-1], w}, nil
		}}
	return client.Open(ctx, o)
}

// close closes the connections. The SDK leaves that to whoever has made them.
func (w *wire) close() (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.conns {
		err = errors.Join(err, c.Close())
	}
	w.conns = nil
	return err
}

// redirect sends all further calls to an endpoint that has a connection, as a change of the applications' DNS names would.
// The empty endpoint ends that.
func (w *wire) redirect(endpoint string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.via = nil
	for _, c := range w.conns {
		if c.Target() == "passthrough:///"+endpoint {
			w.via = c
		}
	}
}

// route returns the connection that carries the calls for conn.
func (w *wire) route(conn *pipe.Conn) *pipe.Conn {
	w.mu.Lock()
	defer w.mu.Unlock()
	return cmp.Or(w.via, conn)
}

// lastExchange returns the newest unary call that has succeeded.
func (w *wire) lastExchange() exchange {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last
}

type withheldKey struct{}

// withhold returns the calls that f makes with its context. They get empty answers, and reach no node.
func (*wire) withhold(ctx context.Context, f func(context.Context)) (held []exchange) {
	f(context.WithValue(ctx, withheldKey{}, &held))
	return held
}

// count counts a method such as /vipkv.v1.KV/Get.
func (w *wire) count(method string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls[strings.Replace(method[strings.LastIndex(method, ".")+1:], "/", ".", 1)]++
}

// tappedConn is a connection to one node.
type tappedConn struct {
	*pipe.Conn
	wire *wire
}

func (c tappedConn) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	if held, ok := ctx.Value(withheldKey{}).(*[]exchange); ok && !strings.HasSuffix(method, "/Locate") {
		*held = append(*held, exchange{method: method, request: request.(pb.Message), response: response.(pb.Message)})
		return nil
	}
	if err := c.wire.route(c.Conn).Invoke(ctx, method, request, response, opts...); err != nil {
		return err
	}
	c.wire.count(method)
	header, _ := metadata.FromOutgoingContext(ctx)
	c.wire.mu.Lock()
	defer c.wire.mu.Unlock()
	c.wire.last = exchange{c.Conn, method, header, request.(pb.Message), response.(pb.Message)}
	return nil
}

func (c tappedConn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	c.wire.count(method)
	return c.wire.route(c.Conn).NewStream(ctx, d, method, opts...)
}
