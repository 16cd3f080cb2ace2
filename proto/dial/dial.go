// Package dial makes the connections of nodes and clients. It meets two needs that a single timeout cannot: a dead
// address must fail quickly, so that the caller turns to another node, and a slow name server, tunnel or link must still
// lead to a connection.
//
// So each try ends after a second, but its slow parts continue in the background, and a later try uses their results:
//   - A look-up runs until it has an answer. The last answer is used while a new look-up is slow or fails (names.go).
//   - For each gRPC connection, one attempt at a time may last for 30 s. The other attempts are fresh ones, so that a
//     network that returns is noticed without waiting for TCP's backoff.
//   - A handshake may last for 30 s, because giving it up would waste the work of a busy server. The server may be frozen
//     instead, so further attempts begin beside it, ever more rarely and at other addresses of the name (target.go).
package dial

import (
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"

	"github.com/vipkv/vipkv/proto/codec"
)

const (
	// tryTimeout is how long calls wait for a transport connection, and for its handshake. After that, they
	// fail at once until a connection exists.
	tryTimeout = time.Second
	// patience bounds a look-up, a patient attempt, and a handshake.
	patience = 30 * time.Second
	// keepFor is how long attempts and their connections wait for the next try. It exceeds gRPC's pause
	// between tries, and is shorter than a server waits for a client's first frame.
	keepFor = 2 * time.Second
	// unacknowledgedMax is how long a connection stands while its data is not acknowledged (TCP_USER_TIMEOUT).
	unacknowledgedMax = 3 * time.Second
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
		names   map[string]*name     // at most namesMax
		avoided map[string]time.Time // by IP address and port; at most namesMax
	}
}

// New returns a Dialer. It must be closed.
func New() *Dialer {
	d := &Dialer{lookUp: lookUpHost, connect: func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}}
	d.closed, d.close = context.WithCancel(context.Background())
	d.mu.names, d.mu.avoided = map[string]*name{}, map[string]time.Time{}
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

// Pace says how often a connection is tried while that fails.
type Pace struct {
	pauseMax       time.Duration // between two tries; well below keepFor
	gapMin, gapMax time.Duration // between two handshakes in progress
}

// PeerPace is for nodes. They are few, and a range may have no majority until they connect.
func PeerPace() Pace {
	return Pace{pauseMax: 500 * time.Millisecond, gapMin: tryTimeout, gapMax: 4 * time.Second}
}

// ClientPace is for clients, of which thousands may try at once. One that has other servers to turn to waits longer for a handshake.
func ClientPace(hasOthers bool) Pace {
	pace := Pace{pauseMax: time.Second, gapMin: tryTimeout, gapMax: 16 * time.Second}
	if hasOthers {
		pace.gapMin = pace.gapMax / 2
	}
	return pace
}

// Options returns the options for one gRPC connection, which connect makes and creds secures. gRPC itself then neither
// looks up names nor uses a proxy, provided that the target's scheme is passthrough.
func (d *Dialer) Options(connect Func, creds credentials.TransportCredentials, pace Pace) []grpc.DialOption {
	t := &target{dialer: d, connect: connect, creds: creds, pace: pace, made: make(chan *handshake)}
	limit := patience
	if creds.Info().SecurityProtocol == "insecure" {
		limit = tryTimeout // without a handshake, only gRPC's own limit notices a server that hangs
	}
	return []grpc.DialOption{
		grpc.WithContextDialer(t.try),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec.GRPC{})),
		grpc.WithTransportCredentials(handedOver{creds}),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: limit, Backoff: backoff.Config{
			BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: pace.pauseMax}}),
	}
}
