package watch

import (
	"bytes"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// WatchesMax bounds the watches of one Subscription.
	WatchesMax = 10_000
	// outboxBytesMax is the size from which a subscription queues no more changes.
	outboxBytesMax = 1 << 20
	// watcherBytes is the memory of an idle watch besides its bounds, and eventBytes that of an event besides its token
	// and changes.
	watcherBytes = 768
	eventBytes   = 64
	// progressMax is the number of watches that one call of Subscription.Progress looks at.
	progressMax = 200
)

// Budget limits the memory of a tenant's watches. It must be safe for concurrent use.
type Budget interface {
	// AddWatch charges n bytes of a watch itself, or returns the error for the caller.
	AddWatch(n int) error
	RemoveWatch(n int)
	// Take does the same for queued changes. Watches do not use up their room.
	Take(n int) error
	Release(n int)
}

// Subscription is a set of watches whose events go to one reader. Its methods may be called concurrently.
type Subscription struct {
	feeds    *tenantFeeds
	budget   Budget
	describe func(error) *vipkvpb.WatchError
	ready    chan struct{} // signalled when the outbox has events
	drained  chan struct{} // signalled when it has been emptied

	// Guarded by feeds.mu.
	byID         map[uint64]*watcher
	watchers     []*watcher
	nextProgress int // index in watchers
	outbox       []queuedEvent
	outboxBytes  int
	lagging      []*part
	catchingUp   bool // catchUp is running
	closed       bool
}

// queuedEvent is an event in the outbox. Only its changes are charged to the budget.
type queuedEvent struct {
	*vipkvpb.WatchEvent
	bytes int
}

// Subscribe returns a subscription without watches. describe converts the error that ends a watch; it is called under
// a mutex. The caller must call Close.
func (h *Hub) Subscribe(t proto.TenantID, b Budget, describe func(error) *vipkvpb.WatchError) *Subscription {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := h.tenants[t]
	if f == nil {
		f = &tenantFeeds{hub: h, tenant: t, bySource: map[source]*feed{}}
		h.tenants[t] = f
	}
	f.users++
	return &Subscription{feeds: f, budget: b, describe: describe, byID: map[uint64]*watcher{},
		ready: make(chan struct{}, 1), drained: make(chan struct{}, 1)}
}

// Close ends all watches, and releases their memory.
func (s *Subscription) Close() {
	f := s.feeds
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(s.watchers) > 0 {
		s.endLocked(s.watchers[0])
	}
	for len(s.outbox) > 0 {
		s.takeLocked()
	}
	s.closed, s.lagging = true, nil
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	if f.users--; f.users == 0 {
		delete(f.hub.tenants, f.tenant)
	}
}

// Start begins watches. Each gets a first event, which has an error if permit refuses the watch or it cannot begin.
// Start waits while the outbox is full. Its own error means that the subscription cannot go on.
func (s *Subscription) Start(ctx context.Context, starts []*vipkvpb.WatchStart, permit func(*vipkvpb.WatchStart) error) error {
	f := s.feeds
	if len(starts) > WatchesMax {
		return rpcerr.TooLarge("number of watches", len(starts), WatchesMax)
	}
	now, err := f.hub.now(ctx)
	for i := 0; err == nil && i < len(starts); i++ {
		var o opening
		refusal := permit(starts[i])
		if refusal == nil {
			o, refusal = f.hub.parse(ctx, f.tenant, starts[i])
		}
		f.mu.Lock()
		for err == nil && s.outboxBytes >= 2*outboxBytesMax {
			f.mu.Unlock()
			err = f.hub.cfg.Wait.Sleep(ctx, idlePause)
			f.mu.Lock()
		}
		switch id := starts[i].GetId(); {
		case s.closed:
			err = context.Canceled
		case s.byID[id] != nil:
			err = rpcerr.Invalid("id", "is that of another watch")
		case refusal != nil:
			s.refuseLocked(id, refusal)
		default:
			s.refuseLocked(id, s.startLocked(starts[i], o, now))
		}
		f.mu.Unlock()
	}
	return err
}

func (s *Subscription) startLocked(start *vipkvpb.WatchStart, o opening, now proto.Timestamp) error {
	if len(s.watchers) == WatchesMax {
		return rpcerr.TooLarge("number of watches", WatchesMax+1, WatchesMax)
	}
	if o.cursor.horizon() > now {
		return rpcerr.Invalid("token", "lies in the future")
	}
	if len(o.seen) > 0 {
		return rpcerr.Invalid("token", "is from a resync that has not ended; continue with Changes")
	}
	w := &watcher{span: o.span, sub: s, feed: s.feeds.feedLocked(o.source), id: start.Id, target: start.Target, header: o.header,
		keysOnly: start.KeysOnly, window: int(start.WindowBytes), subSlot: len(s.watchers)}
	if err := s.budget.AddWatch(w.size()); err != nil {
		return err
	}
	p := &part{span: w.span, w: w, cursor: o.cursor}
	w.parts = []*part{p}
	s.byID[w.id], s.watchers = w, append(s.watchers, w)
	w.feed.watchers.add(w)
	s.feeds.hub.watches.Add(1)
	if p.cursor == (cursor{}) && start.InitialState {
		p.cursor.to = now
	} else if p.cursor == (cursor{}) {
		p.cursor.from = w.feed.horizon(w.span, now)
	}
	s.sendLocked(w, nil)
	p.proceed(now)
	return nil
}

func (w *watcher) size() int { return watcherBytes + 2*(len(w.lo)+len(w.hi)) }

// refuseLocked queues the event that ends a watch, unless err is nil.
func (s *Subscription) refuseLocked(id uint64, err error) {
	if err != nil {
		s.queueLocked(&vipkvpb.WatchEvent{Ids: []uint64{id}, Error: s.describe(err)})
	}
}

func (s *Subscription) endLocked(w *watcher) {
	w.ended = true
	for _, p := range w.parts {
		p.leaveLoop()
	}
	w.feed.watchers.remove(w)
	delete(s.byID, w.id)
	s.watchers = removeSlot(s.watchers, w, func(w *watcher) *int { return &w.subSlot })
	s.budget.RemoveWatch(w.size())
	s.feeds.hub.watches.Add(-1)
	if len(s.lagging) > 2*WatchesMax { // keeps a client that never reads from collecting ended watches
		s.lagging = slices.DeleteFunc(s.lagging, func(p *part) bool { return p.w.ended })
	}
}

// Cancel ends a watch without an event. It ignores an unknown id, as does Credit.
func (s *Subscription) Cancel(id uint64) {
	s.feeds.mu.Lock()
	defer s.feeds.mu.Unlock()
	if w := s.byID[id]; w != nil {
		s.endLocked(w)
	}
}

// Credit gives n bytes back to the window of a watch.
func (s *Subscription) Credit(id uint64, n int) {
	s.feeds.mu.Lock()
	defer s.feeds.mu.Unlock()
	if w := s.byID[id]; w != nil {
		w.unacked = max(0, w.unacked-n)
		for _, p := range w.parts {
			p.lag()
		}
	}
}

// Review ends the watches whose targets permit refuses.
func (s *Subscription) Review(permit func(*vipkvpb.WatchStart) error) {
	s.feeds.mu.Lock()
	defer s.feeds.mu.Unlock()
	for _, w := range slices.Clone(s.watchers) {
		if err := permit(&vipkvpb.WatchStart{Target: w.target}); err != nil {
			s.endLocked(w)
			s.refuseLocked(w.id, err)
		}
	}
}

// Progress queues events for idle watches whose resolved timestamps have advanced. It takes the watches in turn, so its
// cost does not grow with their number.
func (s *Subscription) Progress() {
	s.feeds.mu.Lock()
	defer s.feeds.mu.Unlock()
	for range min(len(s.watchers), progressMax) {
		s.nextProgress = (s.nextProgress + 1) % len(s.watchers)
		if w := s.watchers[s.nextProgress]; !s.fullLocked() && !w.paused() && w.position().from > w.resolved {
			s.sendLocked(w, nil)
		}
	}
}

func (s *Subscription) fullLocked() bool { return s.outboxBytes >= outboxBytesMax }

// offer queues changes of a live part. It returns false if there is no room for them.
func (s *Subscription) offer(w *watcher, changes []*vipkvpb.Change) bool {
	at := w.position()
	if n := len(s.outbox); n > 0 {
		// Watches of the same target get the same event, which is sent once.
		last := s.outbox[n-1]
		if slices.Equal(last.Changes, changes) && bytes.Equal(last.Token, w.header.token(at)) {
			last.Ids, w.resolved, w.unacked = append(last.Ids, w.id), at.from, w.unacked+int(last.Bytes)
			s.outbox[n-1].bytes, s.outboxBytes = last.bytes+8, s.outboxBytes+8
			return true
		}
	}
	if s.fullLocked() || s.budget.Take(sizeOf(changes)) != nil {
		return false
	}
	s.sendLocked(w, changes)
	return true
}

// sendLocked queues changes that have been charged to the budget, with the watcher's position after them.
func (s *Subscription) sendLocked(w *watcher, changes []*vipkvpb.Change) {
	at, n := w.position(), sizeOf(changes)
	w.resolved, w.unacked = at.from, w.unacked+n
	s.queueLocked(&vipkvpb.WatchEvent{Ids: []uint64{w.id}, Changes: changes, Token: w.header.token(at),
		Resolved: uint64(at.from), Bytes: uint32(n)})
}

func (s *Subscription) queueLocked(e *vipkvpb.WatchEvent) {
	n := eventBytes + len(e.Token) + int(e.Bytes) + 2*len(e.Error.GetMessage())
	s.outbox, s.outboxBytes = append(s.outbox, queuedEvent{e, n}), s.outboxBytes+n
	wait.Signal(s.ready)
}

// Next returns the queued events, about 2 MiB at most. If there are none, it waits up to d.
func (s *Subscription) Next(ctx context.Context, d time.Duration) ([]*vipkvpb.WatchEvent, error) {
	h := s.feeds.hub
	select {
	case <-s.ready:
	default:
		timer, cancel := h.cfg.Wait.WithTimeout(ctx, d)
		_ = h.cfg.Wait.Await(timer, s.ready)
		cancel()
	}
	if h.open.Err() != nil {
		return nil, status.Error(codes.Unavailable, "the node is stopping") // clients continue on another
	}
	s.feeds.mu.Lock()
	defer s.feeds.mu.Unlock()
	return s.takeLocked(), ctx.Err()
}

func (s *Subscription) takeLocked() (events []*vipkvpb.WatchEvent) {
	size, charged := 0, 0
	for _, e := range s.outbox {
		if size >= outboxBytesMax {
			wait.Signal(s.ready)
			break
		}
		events, size, charged = append(events, e.WatchEvent), size+e.bytes, charged+int(e.Bytes)
	}
	s.outbox, s.outboxBytes = slices.Delete(s.outbox, 0, len(events)), s.outboxBytes-size
	s.budget.Release(charged)
	wait.Signal(s.drained)
	return events
}
