package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/site"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// standbyPauseMax bounds the pause after a standby's refusal, so that a switch is noticed soon.
	standbyPauseMax = 100 * time.Millisecond
	// After a switch, all clients arrive at the new primary at once. So their attempts get switchPatience more attempt timeouts.
	switchPatience = 2
	// unknownFailures is added to the failures of an endpoint that does not know the credential, so it is tried last.
	unknownFailures = 1 << 20
	// recheckRefusals is the number of a standby's refusals after which such endpoints are tried again. The primary may have
	// learned the credential meanwhile.
	recheckRefusals = 8
	// seekGap is the least time between two questions of seekPromotion.
	seekGap = 500 * time.Millisecond
)

// primary is what a client knows of the site that serves a credential.
type primary struct {
	generation uint64 // the highest one in any answer
	endpoint   string // has served the credential; empty: none, or it has failed since
}

// primaries remembers the primary of each recently used credential. Without paired clusters, it stays empty.
type primaries struct {
	used atomic.Bool

	mu            sync.Mutex
	recent, older map[string]primary // by primaryKey; when recent is full, it replaces older
}

// primaryKey returns the same text for all tokens of one signing key: their header.
func primaryKey(credential string) string {
	key, _, _ := strings.Cut(credential, ".")
	return key
}

func (p *primaries) of(credential string) primary {
	if !p.used.Load() {
		return primary{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.findLocked(primaryKey(credential))
}

func (p *primaries) findLocked(key string) primary {
	known, ok := p.recent[key]
	if !ok {
		if known, ok = p.older[key]; ok {
			p.storeLocked(key, known)
		}
	}
	return known
}

func (p *primaries) storeLocked(key string, known primary) {
	if p.recent == nil || len(p.recent) >= recentCredentials {
		p.older, p.recent = p.recent, map[string]primary{}
		p.used.Store(true)
	}
	p.recent[strings.Clone(key)] = known
}

// served records a successful answer. Its generation is 0 if that is unknown.
func (p *primaries) served(credential string, by primary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := primaryKey(credential)
	switch known := p.findLocked(key); {
	case by.generation > known.generation:
		p.storeLocked(key, by)
	case known.endpoint == "" && (by.generation == 0 || by.generation == known.generation):
		p.storeLocked(key, primary{known.generation, by.endpoint})
	}
}

// failed records that an endpoint has refused the credential or has not answered.
func (p *primaries) failed(credential, endpoint string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := primaryKey(credential)
	if known := p.findLocked(key); known.endpoint != "" && known.endpoint == endpoint {
		p.storeLocked(key, primary{generation: known.generation})
	}
}

// after returns the endpoints followed by that of the primary, if one is known.
func (p primary) after(endpoints []string) []string {
	if p.endpoint == "" {
		return endpoints
	}
	return append(endpoints, p.endpoint)
}

// authorize adds the credential and a generation to the headers in ctx.
func (c *Client) authorize(ctx context.Context, generation uint64) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+site.Join(c.opts.Credential, generation))
}

// renewPrimary updates state.primary before a retry, and returns ctx with its generation.
func (c *Client) renewPrimary(ctx context.Context, state *callState) context.Context {
	sent := state.primary.generation
	if state.primary = c.pool.primaries.of(c.opts.Credential); state.primary.generation == sent {
		return ctx
	}
	headers, _ := metadata.FromOutgoingContext(ctx)
	headers.Delete("authorization")
	state.caller = c.authorize(metadata.NewOutgoingContext(state.caller, headers), state.primary.generation)
	return c.authorize(metadata.NewOutgoingContext(ctx, headers), state.primary.generation)
}

// noteServed records the endpoint and the generation of a successful attempt, if they are news.
func (c *Client) noteServed(by primary, state *callState) {
	known := state.primary
	if by.generation > known.generation || state.otherSite || known.generation != 0 && known.endpoint == "" {
		c.pool.primaries.served(c.opts.Credential, by)
	}
}

// judgeSite returns the verdict on an error that sends a tenant's call to the other site. ok is false for other errors.
func (c *Client) judgeSite(addr string, err error, state *callState) (v verdict, ok bool) {
	refusal, standby := errors.AsType[*rpcerr.NotPrimaryError](err)
	if !standby && !site.IsUnknownHere(err) {
		return verdict{}, false
	}
	if c.administers { // an operator means this cluster
		return verdict{}, true
	}
	c.pool.primaries.failed(c.opts.Credential, addr)
	v = verdict{retry: true, otherSite: true, maybeDone: classify(err).maybeDone, reroute: state.failures[addr] == 0}
	for _, sameSite := range c.routes.dropSiteOf(addr) {
		if standby && sameSite != addr {
			state.failures[sameSite]++
		}
	}
	if known := state.primary.generation; standby && known != 0 && refusal.GetGeneration() > known {
		state.patience = max(state.patience, switchPatience*c.opts.AttemptTimeout)
	}
	state.otherSite = true
	if state.failures[addr]++; !standby {
		state.failures[addr] += unknownFailures
		v.retry = slices.ContainsFunc(c.pool.seeds, func(seed string) bool { return state.failures[seed] < unknownFailures })
	} else if state.failures[addr]%recheckRefusals == 0 {
		maps.DeleteFunc(state.failures, func(_ string, n int) bool { return n >= unknownFailures })
	}
	return v, true
}

// seekPromotion asks the next endpoint for the tenant's generation, because the primary at addr has lost its standby, which may
// have been promoted. It sends a read, so that a silent site leaves no write in doubt. Its goroutine ends within AttemptTimeout.
func (c *Client) seekPromotion(ctx context.Context, addr string) {
	others := slices.DeleteFunc(slices.Clone(c.pool.seeds), func(seed string) bool { return seed == addr })
	world, state := c.opts.World, &c.routes.mu
	state.Lock()
	defer state.Unlock()
	if len(others) == 0 || world.Now().Before(state.nextSeek) {
		return
	}
	if state.sought == 0 {
		state.sought = int(world.Draw(int64(len(others))))
	}
	state.sought, state.nextSeek = state.sought+1, world.Now().Add(seekGap)
	next := others[state.sought%len(others)]
	world.Wait.Go(func() {
		ctx, cancel := world.Wait.WithTimeout(context.WithoutCancel(ctx), c.opts.AttemptTimeout)
		defer cancel()
		asked, conn, _, err := c.pool.pick([]string{next}, next, nil)
		var generation pipe.Generation
		if err == nil {
			_, err = vipkvpb.NewKVClient(conn).Locate(ctx, &vipkvpb.LocateRequest{Limit: 1}, &generation)
		}
		if err == nil {
			c.pool.primaries.served(c.opts.Credential, primary{generation.Value, asked})
		}
	})
}

// dropSiteOf empties the cache if its routes belong to the cluster of an endpoint. It then returns some endpoints of that cluster.
func (c *routeCache) dropSiteOf(endpoint string) (sameSite []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.mu.routes, func(r *route) bool { return r.has(endpoint) }); i >= 0 {
		sameSite, c.mu.routes = c.mu.routes[i].replicas, nil
	}
	return sameSite
}

// keepTo empties the cache if its routes are from an earlier generation. The ranges of two clusters have nothing in
// common, even if their ids are the same.
func (c *routeCache) keepTo(generation uint64) {
	if old := c.generation.Load(); generation > old && c.generation.CompareAndSwap(old, generation) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.routes, c.mu.nextLocate = nil, time.Time{}
	}
}

// has reports whether the endpoint has a replica of the range.
func (r *route) has(endpoint string) bool {
	return r.leader == endpoint || slices.Contains(r.replicas, endpoint)
}
