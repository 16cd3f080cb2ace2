package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A node that is starved of CPU loses its leaders, so calls with a route leave it. But it still serves its watches, and passes
// on the calls of a client that reaches no other address, slowly and without an error. Its answers to Locate say that it is slow.

const (
	// paceGap is the least time between two checks of one link.
	paceGap = 10 * time.Second
	// paceCandidatesMax is the number of other seeds that one check asks.
	paceCandidatesMax = 3
	// The time between the spares of a slow link begins at paceGap, and doubles so often.
	paceDoublings = 4
)

// pace spaces the checks of a link.
type pace struct {
	checkAt atomic.Pointer[time.Time] // nil before the first call of checkPace
	// When the link may get another spare while it is slow, and how many it has got. Guarded by pool.mu.
	spareAt time.Time
	spares  int
}

// checkPace asks in the background whether the node behind conn is slow, unless it was asked lately, and then tries to leave it.
// Unless the node is suspected, the first call only starts the clock, so a short-lived client never asks.
func (c *Client) checkPace(conn connection, suspected bool) {
	l, ok := conn.(*link)
	if !ok {
		return
	}
	now, due := time.Now(), l.pace.checkAt.Load()
	if due != nil && now.Before(*due) {
		return
	}
	if !l.pace.checkAt.CompareAndSwap(due, new(now.Add(paceGap))) || due == nil && !suspected {
		return
	}
	p, asker := c.pool, *c // a loop of FollowInbox changes its copy
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.closed { // closing the pool ends the calls of the check
		p.background.Go(func() { asker.leaveIfSlow(l) })
	}
}

// leaveIfSlow moves to another node only if that has answered, because a slow node is better than one that is down or at a
// standby site.
func (c *Client) leaveIfSlow(l *link) {
	p := c.pool
	if slow, err := c.isSlow(context.Background(), l); err != nil || !slow {
		return
	}
	others := slices.DeleteFunc(slices.Clone(p.seeds), func(seed string) bool { return seed == l.addr })
	first := int(p.world.Draw(int64(len(p.seeds))))
	for i := range min(len(others), paceCandidatesMax) {
		addr := others[(first+i)%len(others)]
		if _, conn, _, err := p.pick([]string{addr}, "", map[string]int{addr: -1}); err == nil && c.isFast(context.Background(), conn) {
			p.mu.Lock()
			if p.seeds[p.mu.firstSeed] == l.addr {
				p.mu.firstSeed = slices.Index(p.seeds, addr)
			}
			p.mu.Unlock()
			p.primaries.failed(c.opts.Credential, l.addr)
			p.watches.move(l)
			return
		}
	}
	// The seed may be a balancer, or a name with several addresses. But handshakes slow a node further, so they get rare.
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.mu.endpoints[l.addr]
	if e == nil || e.conn != l || e.learned || e.oneNode || p.mu.seedsAreNodes || l.spare.Load() != nil || time.Now().Before(l.pace.spareAt) {
		return
	}
	l.pace.spareAt = time.Now().Add(jitter(paceGap << min(l.pace.spares, paceDoublings)))
	l.pace.spares++
	l.openSpareLocked(nil, func(ctx context.Context, next *link) bool { return c.isFast(ctx, next) })
}

func (c *Client) isFast(ctx context.Context, conn connection) bool {
	slow, err := c.isSlow(ctx, conn)
	return err == nil && !slow
}

// isSlow sends one Locate, apart from any call.
func (c *Client) isSlow(ctx context.Context, conn connection) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.AttemptTimeout)
	defer cancel()
	ctx = c.authorize(ctx, c.pool.primaries.of(c.opts.Credential).generation)
	res, err := vipkvpb.NewKVClient(conn).Locate(ctx, &vipkvpb.LocateRequest{Limit: 1})
	if res.GetSlow() {
		c.pool.noteNodes(res.Ranges)
	}
	return res.GetSlow(), err
}
