package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"

	"github.com/vipkv/vipkv/proto/dial"
	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	endpointsMax    = 256              // limit on open connections; evicted in LRU order
	messageBytesMax = 32 << 20         // enough for a 16 MiB Commit with its framing
	avoidFor        = time.Second      // how long pick avoids an endpoint that did not answer
	keepaliveTime   = 10 * time.Second // idle time before gRPC sends a keepalive ping, and the time for its answer
	warmSeeds       = 6                // a new client connects to so many seeds before it needs them: three at each site
	streamsMax      = 1024             // a node's limit of calls in progress on one connection
	waitsOnMain     = 4                // so many waiting calls fit beside a full window and all pipes
)

var errClosed = errors.New("the client is closed")

// pool holds one connection for each endpoint, and further ones for calls that wait (see dial.Conn).
type pool struct {
	// Immutable.
	seeds     []string // Options.Endpoints; the pool learns further endpoints from routes
	trust     *trust   // nil: connections are not encrypted
	plaintext bool     // Options.Plaintext: connect to loopback addresses only
	world     *World
	dialer    *dial.Dialer
	connect   dial.Func // Options.Dial, or its default

	watches      watchStreams
	primaries    primaries
	followStarts *wait.Turns[string] // by credential; see followCallsMax
	followTurns  *wait.Turns[string] // likewise
	lockTurns    *wait.Turns[string] // by credential; see firstLocksMax
	readsAhead   atomic.Int32        // see readAheadMax
	waitingLocks atomic.Int32        // calls in progress that may wait for an advisory lock
	outage       outage
	rangeOutages rangeOutages
	background   sync.WaitGroup // spare links that are connecting, and retired ones that are being closed

	mu struct { // not held across I/O, except to close a connection
		sync.Mutex
		closed    bool
		endpoints map[string]*endpoint
		retired   []*link // still open; the oldest first
		firstSeed int     // index of the seed that calls without a route try first
		// There are two budgets, so that the refusals of a standby cannot keep the client at a silent node of the primary.
		afterSilence, afterRefusal spareBudget
		seedsAreNodes              bool // see nodeSeedsMin
		nextStallReport            time.Time
	}
}

// endpoint is the connection to one node, and the node's recent history.
type endpoint struct {
	conn       grpc.ClientConnInterface
	learned    bool      // it is not a seed
	oneNode    bool      // a node advertises it, so each connection leads there
	lastUsed   time.Time // time of the last use, for eviction
	avoidUntil time.Time // until this time, other endpoints are preferred
	lastAnswer time.Time // time of the last answer
	// trustErr, if set, is the reason why the latest attempt to connect rejected the server.
	trustErr error
}

func newPool(o Options) (*pool, error) {
	seeds := slices.Clone(o.Endpoints)
	p := &pool{seeds: seeds, plaintext: o.Plaintext, world: o.World,
		lockTurns:    wait.NewTurns[string](firstLocksMax, o.World.Wait),
		followStarts: wait.NewTurns[string](followCallsMax, o.World.Wait),
		followTurns:  wait.NewTurns[string](followCallsMax, o.World.Wait)}
	p.watches.primaries = &p.primaries
	p.mu.endpoints = make(map[string]*endpoint, len(seeds))
	p.mu.seedsAreNodes = len(seeds) >= nodeSeedsMin
	p.mu.firstSeed = int(p.world.Draw(int64(len(seeds))))
	for _, s := range seeds {
		if _, _, err := net.SplitHostPort(s); err != nil {
			return nil, rpcerr.Invalid("endpoints", fmt.Sprintf("%q is not host:port", s))
		}
		if !p.allowed(s) {
			return nil, rpcerr.Invalid("endpoints",
				s+" is not a loopback address: plaintext is allowed only on this machine")
		}
	}
	var err error
	if p.trust, err = trustOf(o); err != nil {
		return nil, err
	}
	if p.dialer, p.connect = dial.New(), o.Dial; p.connect == nil {
		p.connect = p.dialer.TCPOrProxy
	}
	if p.world.Connect == nil {
		world := *o.World
		world.Connect = func(addr string) (grpc.ClientConnInterface, error) {
			return p.dial(addr)
		}
		p.world = &world
	}
	for i := range seeds {
		s := seeds[(p.mu.firstSeed+i)%len(seeds)]
		if p.mu.endpoints[s] != nil {
			continue
		}
		p.mu.Lock() // onHandshake may already be reading the map for an earlier endpoint
		conn, err := p.connectLocked(s)
		p.mu.Unlock()
		if err != nil {
			return nil, errors.Join(err, p.close())
		}
		if c, ok := conn.(*link); ok && i < warmSeeds {
			c.Connect()
		}
	}
	return p, nil
}

// allowed reports whether the client may connect to addr (I3).
func (p *pool) allowed(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	if !p.plaintext || host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

// connectLocked adds an endpoint that the pool does not have yet, and returns its connection.
func (p *pool) connectLocked(addr string) (connection, error) {
	if len(p.mu.endpoints) >= endpointsMax {
		p.evictLocked()
	}
	conn, err := p.world.Connect(addr)
	if err != nil {
		return nil, fmt.Errorf("endpoint %s: %w", addr, err)
	}
	p.mu.endpoints[addr] = &endpoint{conn: conn, learned: !slices.Contains(p.seeds, addr), lastUsed: p.world.Now()}
	return conn, nil
}

// dial returns a new connection.
func (p *pool) dial(addr string) (*link, error) {
	l := &link{pool: p, addr: addr, gate: newGate(p.world)}
	conn, err := p.newClient(addr, &l.main)
	if err != nil {
		return nil, err
	}
	l.Conn = dial.NewConn(pipe.New(conn), streamsMax, func() (*grpc.ClientConn, error) { return p.newClient(addr, &l.lanes) })
	l.ShareMain(waitsOnMain)
	return l, nil
}

func (p *pool) newClient(addr string, t *traffic) (*grpc.ClientConn, error) {
	transport, err := p.trust.transport(addr, func(err error) { p.onHandshake(addr, err) })
	if err != nil {
		return nil, err
	}
	connect := func(ctx context.Context, to string) (net.Conn, error) {
		conn, err := p.connect(ctx, to)
		if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			p.onHandshake(addr, nil) // the server is down, whatever its certificate was
		}
		return conn, err
	}
	options := append(p.dialer.Options(connect, meteredTransport{transport, t}, dial.ClientPace(len(p.seeds) >= nodeSeedsMin)),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax), grpc.MaxCallSendMsgSize(messageBytesMax)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTime}),
		// Fixed flow control windows stop gRPC from sending a ping after each response to estimate the bandwidth.
		grpc.WithStaticStreamWindowSize(messageBytesMax), grpc.WithStaticConnWindowSize(messageBytesMax),
		grpc.WithDisableServiceConfig(), grpc.WithDisableRetry(),
	)
	return grpc.NewClient("passthrough:///"+addr, options...)
}

// onHandshake stores the result of a TLS handshake with addr. err is nil unless the server was rejected.
func (p *pool) onHandshake(addr string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.mu.endpoints[addr]; e != nil {
		e.trustErr = err
	}
}

// trustError returns the reason why the server at addr is not trusted, or nil.
func (p *pool) trustError(addr string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.mu.endpoints[addr]; e != nil {
		return e.trustErr
	}
	return nil
}

// closeConn closes a connection. Simulated connections need no closing.
func closeConn(conn grpc.ClientConnInterface) error {
	if c, ok := conn.(*link); ok {
		if s := c.spare.Load(); s != nil {
			s.drop()
		}
		return c.Close()
	}
	return nil
}

// evictLocked closes the least recently used connection.
func (p *pool) evictLocked() {
	var oldest string
	for addr, e := range p.mu.endpoints {
		if oldest == "" || e.lastUsed.Before(p.mu.endpoints[oldest].lastUsed) {
			oldest = addr
		}
	}
	// Close fails only if the connection is closed already.
	_ = closeConn(p.mu.endpoints[oldest].conn)
	delete(p.mu.endpoints, oldest)
}

// pick chooses the endpoint for the next attempt. The candidates are the addresses in preferred, followed by the seeds.
// failures counts the call's failed attempts by endpoint. pick prefers, in this order:
//  1. the endpoint with the lowest count in failures,
//  2. an endpoint that has not failed recently,
//  3. the earlier candidate.
//
// pick skips the candidates that are not reachable (see reachableLocked), except for hint: the leader to which a node
// has just referred the call, or "". hasOthers reports whether there was more than one candidate.
func (p *pool) pick(preferred []string, hint string, failures map[string]int) (
	addr string, conn connection, hasOthers bool, err error,
) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.world.Now()
	avoided := func(a string) int { // 1 if the endpoint has failed recently, otherwise 0
		if e := p.mu.endpoints[a]; e != nil && now.Before(e.avoidUntil) {
			return 1
		}
		return 0
	}
	var first string    // the first candidate
	unbeatable := false // no candidate can be better than addr
	// consider replaces addr, the best candidate so far, if a is better.
	consider := func(a string) {
		if a == addr || unbeatable && hasOthers || p.mu.endpoints[a] == nil && !p.allowed(a) {
			return
		}
		hasOthers = hasOthers || first != "" && first != a
		first = cmp.Or(first, a)
		better := addr == "" || cmp.Or(failures[a]-failures[addr], avoided(a)-avoided(addr)) < 0
		if better && (a == hint || p.reachableLocked(a, now)) {
			addr, unbeatable = a, failures[a] == 0 && avoided(a) == 0
		}
	}
	for _, a := range preferred {
		consider(a)
	}
	for i := range p.seeds {
		consider(p.seeds[(p.mu.firstSeed+i)%len(p.seeds)])
	}
	switch e := p.mu.endpoints[addr]; {
	case p.mu.closed:
		err = errClosed
	case e == nil:
		conn, err = p.connectLocked(addr)
	default:
		conn, e.lastUsed = e.conn, now
	}
	return addr, conn, hasOthers, err
}

// reachableLocked reports whether calls may go to addr. A seed always qualifies. An address from a route qualifies only
// while a connection to it stands: behind a port forwarding, a load balancer or a firewall, it may be a black hole, and
// the seeds pass calls on anyway. If there is no connection, reachableLocked starts to make one.
func (p *pool) reachableLocked(addr string, now time.Time) bool {
	e := p.mu.endpoints[addr]
	if e == nil {
		if p.mu.closed || slices.Contains(p.seeds, addr) {
			return true
		}
		if _, err := p.connectLocked(addr); err != nil {
			return false
		}
		e = p.mu.endpoints[addr]
	}
	conn, ok := e.conn.(*link) // simulated connections have no state
	if !e.learned || !ok {
		return true
	}
	state := conn.GetState()
	if state == connectivity.Idle {
		conn.Connect()
	}
	e.lastUsed = now
	return state == connectivity.Ready
}

// setResponsive records whether addr answered an attempt. If it did not, pick prefers other endpoints for the duration
// avoidFor.
func (p *pool) setResponsive(addr string, answered bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.mu.endpoints[addr]
	if e == nil {
		return
	}
	if answered {
		e.avoidUntil, e.lastAnswer = time.Time{}, p.world.Now()
		return
	}
	e.avoidUntil = p.world.Now().Add(avoidFor)
	if p.seeds[p.mu.firstSeed] == addr {
		p.mu.firstSeed = (p.mu.firstSeed + 1) % len(p.seeds)
	}
}

// answeredWithin reports whether addr has answered another call within the given duration. If so, the node is alive,
// and a call that timed out there was probably waiting in a queue.
func (p *pool) answeredWithin(addr string, within time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.mu.endpoints[addr]
	return e != nil && p.world.Now().Sub(e.lastAnswer) < within
}

func (p *pool) close() error {
	defer p.dialer.Close()
	defer p.background.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.closed = true
	var errs []error
	for _, e := range p.mu.endpoints {
		errs = append(errs, closeConn(e.conn))
	}
	for _, l := range p.mu.retired {
		l.drain.Stop()
		errs = append(errs, l.Close())
	}
	clear(p.mu.endpoints)
	p.mu.retired = nil
	return errors.Join(errs...)
}
