package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// The time between a pool's spare links doubles from spareGapMin to spareGapMax.
	spareGapMin, spareGapMax = time.Second, 16 * time.Second
	spareLifeMax             = 30 * time.Second // for connecting
	// During a switch, both sites refuse for a moment. So a pool with several seeds lets this many gaps pass first.
	switchGaps = 2
	// So many seeds are taken for the addresses of nodes, unless routes show otherwise. A spare then leads to the same node, and only
	// slows it. But some seeds may be balancers after all, or names that have moved, so spares begin after an outage of nodeSparesAfter.
	nodeSeedsMin, nodeSparesAfter = 3, 30 * time.Second
)

// spare is a link that is connecting beside one that has failed. A seed may be a load balancer or a name, so a new connection
// may lead to a better node. But the node may just be slow, and handshakes would slow it further. So calls stay on the old link
// until the spare is connected, and the spare is dropped if the old link answers first.
type spare struct {
	silent  *traffic // an answer on it drops the spare; nil: the old link leads to a standby or a slow node
	drop    context.CancelFunc
	decided chan struct{}
}

// spareBudget spaces the spare links of a pool.
type spareBudget struct {
	backoff
	dueAt time.Time
}

// take reports whether the next spare is due, and counts it if so.
func (b *spareBudget) take() bool {
	now := time.Now()
	if now.Before(b.dueAt) {
		return false
	}
	b.dueAt = now.Add(jitter(b.next(now, spareGapMin, spareGapMax)))
	return true
}

// answered records that the node behind t works.
func (l *link) answered(t *traffic) {
	t.lastAnswer.setNow()
	if s := l.spare.Load(); s != nil && s.silent == t {
		s.drop()
	}
}

// suspect opens a spare, if that can help and the budget allows it. silent is spare.silent. Without an established connection
// there is nothing to replace, because gRPC keeps trying new ones.
func (l *link) suspect(silent *traffic) {
	if state := l.GetState(); state != connectivity.Ready && (state != connectivity.Idle || silent == &l.main) {
		return
	}
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	switch e := p.mu.endpoints[l.addr]; {
	case e == nil || e.learned || e.conn != l || l.spare.Load() != nil:
		return
	case p.mu.seedsAreNodes && p.outage.duration() < nodeSparesAfter:
		return
	case silent == nil:
		if b := &p.mu.afterRefusal; !b.take() || len(p.seeds) > 1 && b.failures <= switchGaps {
			return
		}
	case e.oneNode || !p.mu.afterSilence.take():
		return
	}
	l.openSpareLocked(silent, nil)
}

// openSpareLocked connects a spare in the background. It takes the place of l if it passes the check, which may be nil.
// After a check, it also gets the watches.
func (l *link) openSpareLocked(silent *traffic, check func(context.Context, *link) bool) {
	p := l.pool
	for _, t := range []*traffic{&l.main, &l.lanes} {
		if remote := t.remote.Load(); remote != nil && (silent == nil || silent == t) {
			p.dialer.Avoid(*remote)
		}
	}
	next, err := p.dial(l.addr)
	if err != nil { // only invalid options fail, and l was made from the same ones
		return
	}
	ctx, drop := context.WithTimeout(context.Background(), spareLifeMax)
	s := &spare{silent: silent, drop: drop, decided: make(chan struct{})}
	l.spare.Store(s)
	p.background.Go(func() {
		defer drop()
		if !next.connect(ctx) || check != nil && !check(ctx, next) || !l.retireFor(next) {
			_ = next.Close() // fails only if it is closed already
		} else if check != nil {
			p.watches.move(l)
		}
		l.spare.Store(nil)
		close(s.decided)
	})
}

// connect reports whether the main connection is established before ctx ends.
func (l *link) connect(ctx context.Context) bool {
	for state := l.GetState(); state != connectivity.Ready && ctx.Err() == nil; state = l.GetState() {
		l.Connect()
		l.WaitForStateChange(ctx, state)
	}
	return ctx.Err() == nil
}

// awaitSpare waits a moment if conn is silent and has a spare, which may save a whole attempt. It reports whether it has waited.
func (c *Client) awaitSpare(ctx context.Context, conn connection) bool {
	l, ok := conn.(*link)
	if !ok {
		return false
	}
	s := l.spare.Load()
	if s == nil || s.silent == nil {
		return false
	}
	ctx, cancel := c.opts.World.Wait.WithTimeout(ctx, c.opts.AttemptTimeout/2)
	defer cancel()
	_ = c.opts.World.Wait.Await(ctx, s.decided) // otherwise the old link gets the attempt
	return true
}

// noteNodes marks the endpoints that are the address of one node. If nodes advertise a balancer, their addresses are the same.
func (p *pool) noteNodes(ranges []*vipkvpb.RangeRoute) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range ranges {
		all := r.ReplicaEndpoints
		for i, addr := range all {
			if e := p.mu.endpoints[addr]; e != nil && len(all) > 1 {
				e.oneNode = slices.Index(all, addr) == i
			}
		}
	}
	p.mu.seedsAreNodes = len(p.seeds) >= nodeSeedsMin && slices.ContainsFunc(p.seeds, func(seed string) bool {
		e := p.mu.endpoints[seed]
		return e != nil && e.oneNode
	})
}
