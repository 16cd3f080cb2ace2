package dial

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/pipe"
)

// laneIdleMax is how long a connection for waiting calls stays open without a call.
const laneIdleMax = 30 * time.Second

type waitsOption struct{ grpc.EmptyCallOption }

// Waits returns the option for a call or stream that may wait at the server for a long time. Only a Conn heeds it.
func Waits() grpc.CallOption { return waitsOption{} }

// IsWaiting reports whether the options include Waits.
func IsWaiting(opts []grpc.CallOption) bool {
	return slices.ContainsFunc(opts, func(o grpc.CallOption) bool {
		_, waits := o.(waitsOption)
		return waits
	})
}

// Conn is the connection to one server, with further ones for the calls that have the option Waits.
//
// A server limits the calls in progress on a connection, and gRPC holds back further ones without an error. So waiting
// calls use lanes: connections that are opened as needed, and never get more calls than that limit.
type Conn struct {
	*pipe.Conn
	openLane func() (*grpc.ClientConn, error)
	callsMax int

	mu struct { // not held across I/O, except to close an idle lane
		sync.Mutex
		lanes  []*lane
		closed bool
	}
}

// lane is a connection for waiting calls. Conn.mu guards its fields.
type lane struct {
	conn  *grpc.ClientConn
	calls int
	idle  *time.Timer // set while calls is 0
}

// NewConn returns a Conn that owns main. openLane returns a new connection to the same server, without waiting for it.
// callsMax must not exceed the server's limit of concurrent streams.
func NewConn(main *pipe.Conn, callsMax int, openLane func() (*grpc.ClientConn, error)) *Conn {
	return &Conn{Conn: main, openLane: openLane, callsMax: callsMax}
}

// Invoke implements grpc.ClientConnInterface.
func (c *Conn) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	if !IsWaiting(opts) {
		return c.Conn.Invoke(ctx, method, request, response, opts...)
	}
	l, err := c.enter()
	if err != nil {
		return err
	}
	defer c.leave(l)
	return l.conn.Invoke(ctx, method, request, response, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (c *Conn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if !IsWaiting(opts) {
		return c.Conn.NewStream(ctx, desc, method, opts...)
	}
	l, err := c.enter()
	if err != nil {
		return nil, err
	}
	leave := sync.OnceFunc(func() { c.leave(l) })
	stream, err := l.conn.NewStream(ctx, desc, method, append(slices.Clip(opts), grpc.OnFinish(func(error) { leave() }))...)
	if err != nil {
		leave()
	}
	return stream, err
}

// enter counts a call on the first lane that has room, so that the later lanes run empty.
func (c *Conn) enter() (*lane, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, status.Error(codes.Canceled, "the connection is closed")
	}
	i := slices.IndexFunc(c.mu.lanes, func(l *lane) bool { return l.calls < c.callsMax })
	if i < 0 {
		conn, err := c.openLane()
		if err != nil {
			return nil, status.Errorf(codes.Unavailable, "open a connection for waiting calls: %v", err)
		}
		i, c.mu.lanes = len(c.mu.lanes), append(c.mu.lanes, &lane{conn: conn})
	}
	l := c.mu.lanes[i]
	if l.calls++; l.idle != nil {
		l.idle.Stop()
		l.idle = nil
	}
	return l, nil
}

func (c *Conn) leave(l *lane) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.calls--; l.calls == 0 && !c.mu.closed {
		l.idle = time.AfterFunc(laneIdleMax, func() { c.closeIfIdle(l) })
	}
}

func (c *Conn) closeIfIdle(l *lane) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.mu.lanes, l); i >= 0 && l.calls == 0 {
		c.mu.lanes = slices.Delete(c.mu.lanes, i, i+1)
		_ = l.conn.Close() // fails only if it is closed already
	}
}

// Close ends all calls in progress, and closes all connections.
func (c *Conn) Close() error {
	c.mu.Lock()
	lanes := c.mu.lanes
	c.mu.lanes, c.mu.closed = nil, true
	for _, l := range lanes {
		if l.idle != nil {
			l.idle.Stop()
		}
	}
	c.mu.Unlock()
	errs := []error{c.Conn.Close()}
	for _, l := range lanes { // without mu, which the streams take as they end
		errs = append(errs, l.conn.Close())
	}
	return errors.Join(errs...)
}
