package dial

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/pipe"
)

const (
	// laneIdleMax is how long a connection for waiting calls stays open without a call.
	laneIdleMax = 30 * time.Second
	// breakWithin is longer than unacknowledgedMax.
	breakWithin = 5 * time.Second
)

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
// calls use lanes: connections that are opened as needed, and never get more calls than that limit. See ShareMain for an exception.
//
// A lane sends little, so it is slow to notice a dead network. Therefore the lanes end when the main connection breaks
// soon after a call on it has timed out.
type Conn struct {
	*pipe.Conn
	openLane func() (*grpc.ClientConn, error)
	callsMax int

	mu struct { // not held across I/O, except to close an idle lane
		sync.Mutex
		lanes   []*lane
		main    lane // the waiting calls on the main connection
		mainMax int
		closed  bool
		watched bool // watchMain is running
	}
}

// lane is a connection for waiting calls. Conn.mu guards calls and idle.
type lane struct {
	conn  *grpc.ClientConn
	calls int
	idle  *time.Timer // set while calls is 0
	lost  atomic.Bool // watchMain has closed it
}

// explain returns the error for a call of the lane that has ended with err.
func (l *lane) explain(err error) error {
	if err != nil && l.lost.Load() && status.Code(err) == codes.Canceled {
		return status.Error(codes.Unavailable, "the connection to the node is lost")
	}
	return err
}

// laneStream is a stream on a lane.
type laneStream struct {
	grpc.ClientStream
	lane *lane
}

func (s laneStream) RecvMsg(m any) error { return s.lane.explain(s.ClientStream.RecvMsg(m)) }

// NewConn returns a Conn that owns main. openLane returns a new connection to the same server, without waiting for it.
// callsMax must not exceed the server's limit of concurrent streams.
func NewConn(main *pipe.Conn, callsMax int, openLane func() (*grpc.ClientConn, error)) *Conn {
	return &Conn{Conn: main, openLane: openLane, callsMax: callsMax}
}

// ShareMain lets the main connection carry so many waiting calls. A caller with few of them then needs no further handshake.
func (c *Conn) ShareMain(calls int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.main.conn, c.mu.mainMax = c.ClientConn, calls
}

// HasLanes reports whether there is any connection besides the main one.
func (c *Conn) HasLanes() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.lanes) > 0
}

// Invoke implements grpc.ClientConnInterface.
func (c *Conn) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	if !IsWaiting(opts) {
		err := c.Conn.Invoke(ctx, method, request, response, opts...)
		if err != nil && status.Code(err) == codes.DeadlineExceeded {
			c.suspectMain()
		}
		return err
	}
	l, err := c.enter()
	if err != nil {
		return err
	}
	defer c.leave(l)
	return l.explain(l.conn.Invoke(pipe.WithInfo(ctx, opts), method, request, response, opts...))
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
		return nil, l.explain(err)
	}
	return laneStream{stream, l}, nil
}

// suspectMain starts watchMain, if that could help a lane.
func (c *Conn) suspectMain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.lanes) > 0 && !c.mu.watched && c.GetState() == connectivity.Ready {
		c.mu.watched = true
		go c.watchMain()
	}
}

// watchMain closes the lanes if the main connection breaks within breakWithin. Close ends it too.
func (c *Conn) watchMain() {
	ctx, cancel := context.WithTimeout(context.Background(), breakWithin)
	defer cancel()
	broken := c.WaitForStateChange(ctx, connectivity.Ready)
	var lost []*lane
	c.mu.Lock()
	if c.mu.watched = false; broken {
		lost = c.takeLanesLocked()
	}
	c.mu.Unlock()
	for _, l := range lost {
		l.lost.Store(true)
		_ = l.conn.Close() // fails only if it is closed already
	}
}

// takeLanesLocked removes all lanes. The caller must close them without mu, which their streams take as they end.
func (c *Conn) takeLanesLocked() []*lane {
	lanes := c.mu.lanes
	c.mu.lanes = nil
	for _, l := range lanes {
		if l.idle != nil {
			l.idle.Stop()
		}
	}
	return lanes
}

// enter counts a call on the first lane that has room, so that the later lanes run empty.
func (c *Conn) enter() (*lane, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, status.Error(codes.Canceled, "the connection is closed")
	}
	if len(c.mu.lanes) == 0 && c.mu.main.calls < c.mu.mainMax {
		c.mu.main.calls++
		return &c.mu.main, nil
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
	if l.calls--; l.calls == 0 && slices.Contains(c.mu.lanes, l) {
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
	lanes := c.takeLanesLocked()
	c.mu.closed = true
	c.mu.Unlock()
	errs := []error{c.Conn.Close()}
	for _, l := range lanes {
		errs = append(errs, l.conn.Close())
	}
	return errors.Join(errs...)
}
