// Package dial makes the connections of nodes and clients. It meets two needs that a single timeout cannot: a dead
// address must fail quickly, so that the caller turns to another node, and a slow name server, tunnel or link must still
// lead to a connection.
//
// So each try ends after a second, but its slow parts continue in the background, and a later try uses their results:
//   - A look-up runs until it has an answer. The last answer is used while a new look-up is slow or fails (names.go).
//   - For each gRPC connection, one attempt at a time may last for 30 s. The other attempts are fresh ones, so that a
//     network that returns is noticed without waiting for TCP's backoff.
//   - The limit for the handshake doubles each time it is reached (handshake.go).
package dial

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"

	"github.com/vipkv/vipkv/proto/codec"
)

const (
	// tryTimeout is how long calls wait for a transport connection, and at first for its handshake. After that, they
	// fail at once until a connection exists.
	tryTimeout = time.Second
	// patience bounds a look-up, a patient attempt, and a try together with its handshake.
	patience = 30 * time.Second
	// keepFor is how long a connection that came too late for its try waits for the next one. It exceeds gRPC's pause
	// between tries, and is shorter than a server waits for a handshake.
	keepFor = 2 * time.Second
)

// Func connects to an address of the form host:port. It must return when ctx ends.
type Func = func(ctx context.Context, addr string) (net.Conn, error)

// Dialer makes connections, and remembers the addresses of names. Safe for concurrent use.
type Dialer struct {
	lookUp  lookUpFunc
	connect Func // connects to an IP address

	closed  context.Context // ends with Close
	close   context.CancelFunc
	running sync.WaitGroup // all goroutines in the background

	mu struct { // never held across I/O
		sync.Mutex
		names map[string]*name // at most namesMax
	}
}

// New returns a Dialer. It must be closed.
func New() *Dialer {
	d := &Dialer{lookUp: lookUpHost, connect: func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}}
	d.closed, d.close = context.WithCancel(context.Background())
	d.mu.names = map[string]*name{}
	return d
}

// Close ends the work in the background, and waits for it. Connections that were returned stay open.
func (d *Dialer) Close() {
	d.mu.Lock()
	d.close()
	d.mu.Unlock()
	d.running.Wait()
}

// startLocked runs f in a goroutine for which Close waits. It returns false if d is closed.
func (d *Dialer) startLocked(f func()) bool {
	if d.closed.Err() != nil {
		return false
	}
	d.running.Go(f)
	return true
}

// Options returns the options for one gRPC connection, which connect makes and creds secures. gRPC itself then neither
// looks up names nor uses a proxy, provided that the target's scheme is passthrough.
func (d *Dialer) Options(connect Func, creds credentials.TransportCredentials) []grpc.DialOption {
	t := &target{dialer: d, connect: connect, made: make(chan net.Conn)}
	limit := patience
	if creds.Info().SecurityProtocol == "insecure" {
		limit = tryTimeout // without a handshake, only gRPC's own limit notices a server that hangs
	}
	return []grpc.DialOption{
		grpc.WithContextDialer(t.try),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec.GRPC{})),
		grpc.WithTransportCredentials(limitedHandshake{creds, new(atomic.Int32)}),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: limit, Backoff: backoff.Config{
			BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: 500 * time.Millisecond}}),
	}
}

// target holds the attempts of one gRPC connection.
type target struct {
	dialer  *Dialer
	connect Func
	patient atomic.Bool   // a patient attempt is in progress
	made    chan net.Conn // unbuffered; passes a connection from any attempt to the current try
}

// try starts an attempt, and waits at most tryTimeout for a connection from this attempt or an earlier one.
func (t *target) try(ctx context.Context, addr string) (net.Conn, error) {
	select {
	case conn := <-t.made:
		return conn, nil
	default:
	}
	failed := make(chan error, 1)
	t.dialer.mu.Lock()
	started := t.dialer.startLocked(func() { t.attempt(addr, failed) })
	t.dialer.mu.Unlock()
	if !started {
		return nil, net.ErrClosed
	}
	// The grace lets an attempt that times out report its own error, which says more.
	const grace = 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, tryTimeout+grace)
	defer cancel()
	select {
	case conn := <-t.made:
		return conn, nil
	case err := <-failed:
		return nil, err
	case <-ctx.Done():
		return nil, fmt.Errorf("no connection to %s yet: %w", addr, ctx.Err())
	}
}

// attempt connects, and passes the connection to t.made or the error to failed. It lasts up to tryTimeout, or up to
// patience if no other attempt does so.
func (t *target) attempt(addr string, failed chan<- error) {
	limit := tryTimeout
	patient := t.patient.CompareAndSwap(false, true)
	if patient {
		limit = patience
	}
	ctx, cancel := context.WithTimeout(t.dialer.closed, limit)
	conn, err := t.connect(ctx, addr)
	cancel()
	if patient {
		t.patient.Store(false)
	}
	if err != nil {
		failed <- err
		return
	}
	ctx, cancel = context.WithTimeout(t.dialer.closed, keepFor)
	defer cancel()
	select {
	case t.made <- conn:
	case <-ctx.Done():
		_ = conn.Close() // nothing was sent on it
	}
}
