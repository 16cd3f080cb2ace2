package watch

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
)

const (
	// A part joins the loops when it is at most joinLagMillis behind. Until then it stays whole, so that its tokens
	// resume inside a round.
	joinLagMillis = 2000
	// budgetPause is the wait after the tenant's budget has refused a page.
	budgetPause = 50 * time.Millisecond
)

// proceed takes the next step for a part that is alone.
func (p *part) proceed(now proto.Timestamp) {
	if p.cursor.to == 0 && now.Physical()-p.cursor.from.Physical() <= joinLagMillis {
		p.w.feed.attach(p, now)
		return
	}
	if p.cursor.to == 0 {
		p.cursor.to = now
	}
	p.lag()
}

func (s *Subscription) addLagging(p *part) {
	if s.lagging = append(s.lagging, p); !s.catchingUp {
		s.catchingUp = true
		s.feeds.hub.spawn(s.catchUp)
	}
}

// catchUp serves the lagging parts in turn, one page each, until none is left.
func (s *Subscription) catchUp(ctx context.Context) {
	f := s.feeds
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(s.lagging) > 0 && ctx.Err() == nil {
		if s.fullLocked() {
			f.unlocked(func() { _ = f.hub.cfg.Wait.Await(ctx, s.drained) })
			continue
		}
		p := s.lagging[0]
		s.lagging[0], s.lagging = nil, s.lagging[1:]
		if p.w.ended || p.w.paused() {
			p.lagging = false
			continue
		}
		if err := s.step(ctx, p); err != nil && !p.w.ended {
			s.endLocked(p.w)
			s.refuseLocked(p.w.id, err)
		}
	}
	s.catchingUp = false
}

// unlocked runs work without f.mu, which the caller holds.
func (f *tenantFeeds) unlocked(work func()) {
	f.mu.Unlock()
	defer f.mu.Lock()
	work()
}

// step reads the next page of a part. Between rounds, it lets the part proceed.
func (s *Subscription) step(ctx context.Context, p *part) (err error) {
	f, w, at := s.feeds, p.w, p.cursor
	if at.to == 0 {
		var now proto.Timestamp
		f.unlocked(func() { now, err = f.hub.now(ctx) })
		if p.lagging = false; err == nil && !w.ended {
			p.proceed(now)
		}
		return err
	}
	q := query{tenant: f.tenant, target: target{w.feed.source, p.span}, keysOnly: w.keysOnly,
		limit: changesMax, maxBytes: pageBytes}
	var pg page
	f.unlocked(func() {
		if pg, err = f.hub.fetch(ctx, q, at); err == nil && s.budget.Take(sizeOf(pg.changes)) != nil {
			pg, err = page{next: at}, f.hub.cfg.Wait.Sleep(ctx, budgetPause)
		}
	})
	if p.lagging = false; err != nil || w.ended || p.span != q.span { // the part may have been divided
		s.budget.Release(sizeOf(pg.changes))
		if !w.ended {
			p.lag()
		}
		return err
	}
	p.cursor = pg.next
	p.noteMove()
	if p.live() { // the bridge has ended
		pg.changes, p.pending, p.pendingBytes = append(pg.changes, p.pending...), nil, 0
	}
	if len(pg.changes) > 0 || pg.next.to == 0 && at.from == 0 { // the end of the initial state is always reported
		s.sendLocked(w, pg.changes)
	}
	p.lag()
	return nil
}
