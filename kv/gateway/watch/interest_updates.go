package watch

import (
	"context"
	"slices"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// This file sends the updates of interests. All tenants and ranges share one call at a time to each store.

const (
	// An update for which nobody waits is sent within updateDelay. Calls begin at least updateSpacing apart, so users who connect
	// together share them.
	updateDelay   = 250 * time.Millisecond
	updateSpacing = 5 * time.Millisecond
	updateTimeout = 2 * time.Second
	// updateStreamsMax bounds the streams of one call. The store applies them under a mutex that its writes need.
	updateStreamsMax = 16 << 10
)

// schedule queues a filter for the next call to its store, unless its subscription has ended.
func (r *receiver) schedule(f *filter, urgent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := f.intake.poller
	if p == nil {
		return
	}
	if !f.due {
		f.due, p.due = true, append(p.due, f)
	}
	if urgent {
		wait.Signal(p.urgent)
	}
	if !p.updating {
		p.updating = true
		r.hub.spawn(func(ctx context.Context) { r.update(ctx, p) })
	}
}

// update calls a poller's store while it has updates due.
func (r *receiver) update(ctx context.Context, p *poller) {
	scheduler := r.hub.cfg.Wait
	for more := true; more && ctx.Err() == nil; {
		delay, cancel := scheduler.WithTimeout(ctx, updateDelay)
		_ = scheduler.Await(delay, p.urgent)
		cancel()
		spacing, cancel := scheduler.WithTimeout(ctx, updateSpacing)
		r.sendUpdates(ctx, p)
		_ = scheduler.Await(spacing, nil)
		cancel()
		r.mu.Lock()
		more = len(p.due) > 0
		p.updating = more
		r.mu.Unlock()
	}
}

// sendUpdates makes one call with the updates that are due, as far as they fit.
func (r *receiver) sendUpdates(ctx context.Context, p *poller) {
	type sent struct {
		*filter
		copy *interestCopy
	}
	var all []sent
	req, room := &internalpb.PollRequest{Subscriber: r.subscriber.Load()}, updateStreamsMax
	for _, f := range r.takeDue(p) {
		if room <= 0 {
			r.schedule(f, true)
			continue
		}
		mu := &f.part.w.feed.mu
		mu.Lock()
		if u, c := f.nextUpdate(p.store, room, r.newID); u != nil {
			all, req.Interests, room = append(all, sent{f, c}), append(req.Interests, u), room-len(u.Add)-len(u.Remove)
		}
		mu.Unlock()
	}
	if len(all) == 0 {
		return
	}
	r.hub.updates.Add(1)
	ctx, cancel := r.hub.cfg.Wait.WithTimeout(ctx, updateTimeout)
	defer cancel()
	resp, err := r.hub.cfg.Poll(ctx, p.store, req)
	for _, s := range all {
		mu := &s.part.w.feed.mu
		mu.Lock()
		s.updated(s.copy, err == nil && !slices.Contains(resp.RefusedInterests, s.copy.id))
		mu.Unlock()
	}
}

// takeDue returns the filters that are due, without those whose subscriptions have ended.
func (r *receiver) takeDue(p *poller) []*filter {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := p.due
	p.due = nil
	for _, f := range due {
		f.due = false
	}
	return slices.DeleteFunc(due, func(f *filter) bool { return f.intake.ended })
}

func (r *receiver) newID() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastID++
	return r.lastID
}
