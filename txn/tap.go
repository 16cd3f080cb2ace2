package txn

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/push"
)

// This file connects the writes and rounds of a lane to its subscriptions (package push).

// tap has the subscriptions of a lane in one reign. It counts as a user of the lane.
type tap struct {
	push.Lane // guarded by pushes.mu
	reign
	pushes *pushes
	lane   *lane
}

// tapped is the registration of a group with the tap that its lane had when the group was formed.
type tapped struct {
	tap   *tap // nil if there was none, and after untap
	place push.Group
}

// tapGroup registers a group that has just been formed. The caller holds l.mu, so a new subscription either finds the
// group registered, or finds its latches held.
func (l *lane) tapGroup(g *group) {
	if g.tap = l.tap.Load(); g.tap != nil {
		g.tap.pushes.mu.Lock()
		defer g.tap.pushes.mu.Unlock()
		g.tap.Begin(&g.place)
	}
}

// splitTap registers a group that is split off g. It holds back the same timestamps as g.
func (g *group) splitTap(rest *group) {
	if rest.tap = g.tap; g.tap != nil {
		g.tap.pushes.mu.Lock()
		defer g.tap.pushes.mu.Unlock()
		g.tap.Begin(&rest.place)
		rest.place = g.place
	}
}

// stampTap tells the tap the timestamps of an evaluated group.
func (g *group) stampTap() {
	if g.tap == nil {
		return
	}
	first := keys.NewestVersion
	for _, w := range g.writes {
		if w.result != nil && !w.c.HasTimestamp {
			first = min(first, w.at)
		}
	}
	g.tap.pushes.mu.Lock()
	defer g.tap.pushes.mu.Unlock()
	g.tap.Stamp(&g.place, first)
}

// feedTap passes the outcome of a group's proposal to the lane's subscriptions.
func (l *lane) feedTap(g *group, err error) {
	t := l.tap.Load()
	if t == nil {
		return
	}
	var few [8]mvcc.PushRow
	rows, c := few[:0], g.writes[0].c
	if err == nil && !c.Erases { // such a command writes no new version
		rows, err = mvcc.AppendPushRows(rows, g.batch)
	}
	t.pushes.mu.Lock()
	defer t.pushes.mu.Unlock()
	if err != nil || t.reign != (reign{g.cmd.EvalTerm, g.cmd.EpochVersion}) {
		t.End()
	} else {
		t.Apply(rows, c.sealer)
	}
	if g.tap == t { // spares untap the mutex
		t.Finish(&g.place)
		g.tap = nil
	}
}

// untap ends the registration of a group.
func (g *group) untap() {
	if t := g.tap; t != nil {
		t.pushes.mu.Lock()
		defer t.pushes.mu.Unlock()
		t.Finish(&g.place)
		g.tap = nil
	}
}

// subscribes reports whether the command is a round whose request for a subscription the range can consider.
func (c *command) subscribes() bool {
	r := c.Round
	return r.Subscriber != 0 && r.From != 0 && r.To == 0 && len(r.ResumeKey) == 0 && !c.ForBackup() &&
		c.Tenant != proto.SystemTenant && c.HoldsRound(c.state.Descriptor.GetEnd())
}

// readRound reads a page of a round. If the round subscribes and the page holds all of it, the subscription continues
// from its end. The steps are those that push.Subscription.Start requires.
func (c *command) readRound(ctx context.Context, l *lane) (resp *mvcc.Response, err error) {
	if !c.subscribes() {
		return c.executeOrWait(ctx)
	}
	p, now := &c.e.pushes, reign{c.state.Term, c.Epoch}
	s := c.subscribe(l, now)
	if err = l.Wait(ctx, c.Spans); err == nil {
		resp, err = c.executeOrWait(ctx)
	}
	page := mvcc.AnswerOf[*internalpb.RoundResponse](resp)
	complete := err == nil && page != nil && len(page.ResumeKey) == 0 && len(c.pushed) == 0 && c.state.Term == now.term
	p.mu.Lock()
	defer p.mu.Unlock()
	if complete && s.Start(c.readTS) {
		page.PushingStore, page.PushingRange = uint64(c.e.cfg.Store), uint64(c.Range)
	} else {
		s.Cancel()
	}
	return resp, err
}

// subscribe registers the command's subscription with the lane's tap, which it creates or replaces if necessary.
func (c *command) subscribe(l *lane, now reign) *push.Subscription {
	p := &c.e.pushes
	p.mu.Lock()
	defer p.mu.Unlock()
	t := l.tap.Load()
	if t == nil || t.reign != now {
		if t != nil {
			t.End()
		}
		t = &tap{reign: now, pushes: p, lane: c.e.lane(l.id)}
		i, _ := slices.BinarySearchFunc(p.taps, t, compareTaps)
		p.taps = slices.Insert(p.taps, i, t)
		l.tap.Store(t)
	}
	return t.Subscribe(c.e.subscriberLocked(c.Round.Subscriber).Outbox, c.Round, c.Spans[0])
}
