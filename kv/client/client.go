package client

import (
	"context"
	"crypto/x509"
	"errors"
	mathrand "math/rand/v2"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// ErrNotFound is returned by Get for a key that does not exist.
var ErrNotFound = errors.New("not found")

// Options configures a Client.
type Options struct {
	// Endpoints are host:port addresses of nodes. One reachable node is enough, also behind a port forwarding or a load
	// balancer. The client also uses the addresses that nodes advertise, as far as it can connect to them. For a tenant
	// with a standby, list nodes of both clusters: the client then follows a switch or a promotion. Required.
	Endpoints []string
	// Credential is the API key of a tenant, or the cluster's admin credential. It also contains the fingerprint of the
	// cluster's certificate authority: the client connects only to servers with a certificate from this authority.
	// A token (package token) can take its place. To renew a token, call WithCredential with the new one.
	Credential string
	// Roots, if set, lists the certificate authorities to trust instead of the cluster's own, for example when a proxy
	// in front of the cluster terminates TLS.
	Roots *x509.CertPool
	// Plaintext turns off TLS, for nodes that were started with --plaintext. All endpoints must then be loopback
	// addresses.
	Plaintext bool
	// Timeout bounds one call with all its retries. An earlier deadline of the context also applies. Default: 10 s. For
	// a Commit, Timeout and AttemptTimeout both grow by one second for each full MiB of keys and values in its
	// Mutations, and by one second for each 4,096 Mutations and Numbers.
	Timeout time.Duration
	// AttemptTimeout is how long a node may stay silent before the call tries another endpoint, or a new connection to
	// the same one. It grows with further timeouts. A read goes on while its answer arrives, and large requests get 5 s more
	// for each MB. Calls that must not be sent
	// twice, such as CreateTenant, get at least half of Timeout for an attempt. Default: 1 s.
	AttemptTimeout time.Duration
	// Locality says where this process runs, with the labels region, zone, rack and host that the nodes have too. Reads
	// of a FollowerReader then go to the nearest replica, which may be the leader. Default: they go to any follower.
	Locality map[string]string
	// OnTrace, if set, gets the phases of each attempt at a tenant's unary call, possibly from several goroutines at
	// once. Such calls do not use a pipe, so they cost more. Nodes of the first release report nothing.
	OnTrace func(*vipkvpb.TimedCall)
	// TraceParent, if set, returns the W3C header traceparent for the context of a call, or "". Nodes then add their spans to
	// the application's trace, and log failed calls with its id. docs/troubleshoot/calls.md has the function for OpenTelemetry.
	TraceParent func(context.Context) string
	// OnStall, if set, gets the error when a watch, a FollowInbox or a consumer has tried in vain to reconnect for the duration
	// Timeout. These keep trying. It is called at most once in 10 s for all of them, for as long as that lasts.
	OnStall func(error)
	// Dial makes the connections, for instance through a tunnel or, in tests, over an in-memory network. It must
	// return when its context ends. Default: TCP, through the proxy in the variable HTTPS_PROXY if that is set, and the
	// address is neither on loopback nor excluded by NO_PROXY.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// World replaces network, clocks and random numbers in a simulation. Default: the real ones.
	World *World
}

// World provides a Client with its network, clocks and random numbers, so that a simulation can replace them. All
// fields except Connect are required.
type World struct {
	// Connect, if set, returns a connection to an address, without waiting until it is established. It replaces the
	// client's own dialling, so the client uses no TLS and verifies no certificate.
	Connect func(addr string) (grpc.ClientConnInterface, error)
	// Wait provides sleeps, timeouts and goroutines.
	Wait wait.Scheduler
	// Now is the clock for the deadlines of contexts.
	Now func() time.Time
	// Clock is the machine's wall clock, which a simulation may skew independently of Now. The client uses it to
	// measure how long ago a node last reported the cluster's time.
	Clock func() time.Time
	// Draw returns a random number from [0, n).
	Draw func(n int64) int64
}

func realWorld() *World {
	return &World{Wait: wait.Real{}, Now: time.Now, Clock: time.Now,
		Draw: func(n int64) int64 { return mathrand.N(n) }}
}

// Client talks to a cluster as one tenant, or as its administrator. Safe for concurrent use.
type Client struct {
	// Immutable after Open.
	opts   Options
	pool   *pool
	routes *routeCache
	// sharedRoutes is common to all clients that use the same pool.
	sharedRoutes *sharedRoutes
	near         *nearness // likewise
	clock        *clusterClock
	lockWaits    *wait.KeyWaiters // keys that this client's transactions are waiting to lock
	sharesPool   bool             // created by WithCredential; the original Client owns the pool
	// follower, if set, makes all reads follower reads. It is set only in a FollowerReader's copy of the Client.
	follower *vipkvpb.FollowerRead
	// follows makes calls wait for a turn in pool.followTurns. It is set only in FollowInbox's copy of the Client, except
	// while the loop has a turn in pool.followStarts.
	follows bool
	// endFollowStart ends the loop's turn in pool.followStarts, if it has one. It is set only in FollowInbox's copy.
	endFollowStart func()
	// administers is set only in an Admin's copy of the Client. Its calls may take long, so with one endpoint their
	// attempts have no limit.
	administers bool
	// epoch is set only in the result of InEpoch.
	epoch *streamEpoch
	// credentialErr, if set, is returned by every call. WithCredential sets it if the credential is malformed or
	// belongs to another cluster.
	credentialErr error
}

// Open makes a client. It checks the options and starts to connect, but does not wait for a node. So if the cluster is
// down, Open succeeds and the first call fails.
func Open(ctx context.Context, o Options) (*Client, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if len(o.Endpoints) == 0 {
		return nil, rpcerr.Invalid("endpoints", "none given")
	}
	if o.Timeout < 0 || o.AttemptTimeout < 0 {
		return nil, rpcerr.Invalid("timeout", "is negative")
	}
	if o.Timeout == 0 {
		o.Timeout = 10 * time.Second
	}
	if o.AttemptTimeout == 0 {
		o.AttemptTimeout = time.Second
	}
	if o.World == nil {
		o.World = realWorld()
	}
	near, err := newNearness(o.Locality)
	if err != nil {
		return nil, err
	}
	p, err := newPool(o)
	if err != nil {
		return nil, err
	}
	clock := &clusterClock{localNow: o.World.Clock}
	return &Client{
		opts: o, pool: p, routes: newRouteCache(), sharedRoutes: newSharedRoutes(), clock: clock,
		lockWaits: new(wait.KeyWaiters), near: near}, nil
}

// WithCredential returns a client for another credential of the same cluster. The new client shares c's connections,
// and only c.Close closes them. WithCredential sends nothing, and c remembers the routes of recently used credentials.
// So a back end for many tenants may call it for each request. The watches of clients with the same credential share
// their calls to a node.
//
// Both credentials must name the same authority, because the servers were verified only against the authority in c's
// credential (I3). Otherwise every call fails with the code Unauthenticated and sends nothing. The authorities differ
// if the credential belongs to another cluster, or if Admin.ReplaceAuthority took effect between the creation of the
// two credentials. Use Open for such a credential.
func (c *Client) WithCredential(credential string) *Client {
	o := c.opts
	o.Credential = credential
	return &Client{
		opts: o, pool: c.pool, routes: c.sharedRoutes.of(credential), sharedRoutes: c.sharedRoutes,
		clock: c.clock, near: c.near,
		lockWaits:  new(wait.KeyWaiters),
		sharesPool: true, credentialErr: c.pool.trust.checkCredential(credential)}
}

// Close closes the connections. Calls in progress fail. On a client made by WithCredential, Close does nothing.
func (c *Client) Close() error {
	if c.sharesPool {
		return nil
	}
	return c.pool.close()
}

// RequestID makes a write safe to retry: if the write is sent again with the same id within 10 minutes, the cluster
// returns the result of the first execution. The id is a UUID of version 7. The client makes an id for each write by
// itself. Supply your own id only to retry a write after a restart of your process: store the id together with the
// write before the first attempt.
type RequestID [16]byte

// NewRequestID makes an id from the cluster's time. If the client does not know that time yet, it asks a node. A write
// fails with *rpcerr.RequestOutsideWindowError if the time in its id is more than ten minutes in the past or more than
// five seconds in the future. So prefer NewRequestID to making ids from the local clock, which may be wrong.
func (c *Client) NewRequestID(ctx context.Context) (RequestID, error) {
	id, known := c.clock.newID()
	if known {
		return RequestID(id), nil
	}
	req := &vipkvpb.LocateRequest{Limit: 1}
	err := c.do(ctx, call{name: "make a request id",
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			res, err := vipkvpb.NewKVClient(conn).Locate(ctx, req, opts...)
			c.clock.observe(res.GetNowMs())
			return err
		}})
	if err != nil {
		return RequestID{}, err
	}
	id, _ = c.clock.newID()
	return RequestID(id), nil
}

// requestID converts the caller's id to its protobuf message. If the id is zero, the message is empty, and the first
// attempt fills it in.
func requestID(given RequestID) *vipkvpb.RequestId {
	if given == (RequestID{}) {
		return &vipkvpb.RequestId{}
	}
	return &vipkvpb.RequestId{Id: given[:]}
}
