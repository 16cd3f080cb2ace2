package online

import (
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// outboxBytesMax is the size from which a session queues no more changes, and takeBytes that from which Take returns
	// no more events.
	outboxBytesMax = 4 << 20
	takeBytes      = 1 << 20
	// While all sessions of a tenant have queued crowdedBytes, outboxBytesMax shrinks to crowdedOutboxBytes. So many slow
	// readers leave room in the budget for the feed, and for the readers that keep up.
	crowdedBytes       = 32 << 20
	crowdedOutboxBytes = 16 << 10
	// eventBytes is the memory of an event besides its ids, token and change.
	eventBytes = 160
	idBytes    = 10 // at most, in memory and encoded
	// A follower gets a token tokenInterval after a change. So tokens are spread in time as the changes are. One call of Take
	// adds at most takeTokens, so that those of a large group do not hold up messages.
	tokenInterval = 10 * time.Second
	takeTokens    = 128
	// settleTime is how long another node may still apply a role that has changed.
	settleTime = 5 * time.Second
	// fullPause is how long Start waits before it looks at a full outbox again.
	fullPause = 10 * time.Millisecond
)

// Reader is what a Session needs to know of its caller. All functions but Bill are called under a mutex.
type Reader struct {
	// Bill charges the read of a user's conversations. Its error ends the watch.
	Bill func(ctx context.Context, conversations int) error
	// Sees reports whether the caller may be shown a stream, by its present rights.
	Sees func(stream []byte) bool
	// Rights returns a digest of the present rights, for Tokens.
	Rights func() uint64
	// Describe converts the error that ends a watch.
	Describe func(error) *vipkvpb.WatchError
	// Wake is called when there are events to take. It must not block.
	Wake func()
}

// Session is a set of watches whose events go to one reader. Its methods may be called concurrently.
type Session struct {
	tenant *tenant
	reader Reader
	budget watch.Budget

	// Guarded by tenant.mu.
	followers   map[uint64]*follower
	recipients  []*follower // of the change that the feed is applying
	outbox      []queuedEvent
	outboxBytes int
	overflowed  bool        // followers were lost for want of room in the outbox or the budget, or by Review
	owed        []owedToken // the earliest first
	closed      bool
	// rights are those with which the followers have surely caught up. After a Review, they change at settleAt.
	rights   uint64
	settleAt time.Time
}

// queuedEvent is an event in the outbox. Only those with a change are charged to the budget.
type queuedEvent struct {
	*vipkvpb.WatchEvent
	bytes int
}

// owedToken is a follower that has had a change since its last token.
type owedToken struct {
	*follower
	due time.Time
}

// Open returns a session without watches. The caller must call Close.
func (s *Service) Open(t proto.TenantID, b Budgets, r Reader) *Session {
	return &Session{tenant: s.enter(t, b.Tenant), budget: b.Caller, reader: r, rights: r.Rights(), followers: map[uint64]*follower{}}
}

// Close ends all watches, and releases their memory.
func (s *Session) Close() {
	t := s.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range s.followers {
		t.feed.remove(w)
	}
	for len(s.outbox) > 0 {
		s.take()
	}
	s.closed = true
	t.leave(t)
}

// Start begins the watch of a user's inbox. Its first event has sync, or else an error, which is refusal if that is not
// nil. The id must not be in use. Start waits while the outbox is full. Its own error means that the session cannot go on.
func (s *Session) Start(ctx context.Context, start *vipkvpb.WatchStart, user string, refusal error) error {
	t := s.tenant
	if refusal == nil {
		refusal = t.check(start, user)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for s.outboxBytes >= 2*outboxBytesMax {
		t.mu.Unlock()
		err := wait.Real{}.Sleep(ctx, fullPause)
		if t.mu.Lock(); err != nil {
			return err
		}
	}
	if s.closed {
		return context.Canceled
	}
	w := &follower{id: start.Id, user: user, session: s, window: int(start.WindowBytes), annotations: start.Target.GetAnnotations(),
		states: start.Target.GetStates()}
	if len(start.Since) <= sinceBytesMax {
		w.since = start.Since
	}
	if refusal == nil {
		refusal = s.budget.AddWatch(w.size())
	}
	if refusal != nil {
		s.refuse(w.id, refusal)
		return nil
	}
	f := t.feedLocked()
	f.add(w)
	f.enqueue(w)
	return nil
}

func (s *Service) check(start *vipkvpb.WatchStart, user string) error {
	if err := s.cfg.ClusterVersion.Require(version.Push, "a watch of an inbox"); err != nil {
		return err
	}
	switch {
	case start.Target.GetMembers() || start.Target.GetCursors():
		return rpcerr.Invalid("target", "an inbox takes neither members nor cursors; it has those of its user")
	case len(start.Token) > 0 || start.InitialState || start.KeysOnly:
		return rpcerr.Invalid("target", "an inbox takes no token, initial_state or keys_only; catch up with Conversations.Inbox")
	}
	return mvcc.ValidUser("target.inbox", user)
}

// Has reports whether a watch has this id, and returns the number of watches.
func (s *Session) Has(id uint64) (found bool, watches int) {
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	return s.followers[id] != nil, len(s.followers)
}

// Cancel ends a watch without an event. It ignores an unknown id, as does Credit.
func (s *Session) Cancel(id uint64) {
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	if w := s.followers[id]; w != nil {
		s.tenant.feed.remove(w)
	}
}

// Credit gives n bytes back to the window of a watch.
func (s *Session) Credit(id uint64, n int) {
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	if w := s.followers[id]; w != nil {
		if w.unacked = max(0, w.unacked-n); w.state == lost && !w.paused() {
			s.overflowed = true
			s.reader.Wake()
		}
	}
}

// Review applies a change of the caller's rights. It ends the watches whose users permit refuses, and makes the others
// sync, since they may see other conversations now. They sync again after settleTime, because the first catch-up may reach
// a node that has the old rights.
func (s *Session) Review(permit func(user string) error) {
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	for _, w := range s.followers {
		if err := permit(w.user); err != nil {
			s.tenant.feed.fail(w, err)
		}
	}
	if s.loseAll(); s.rights != s.reader.Rights() {
		s.settleAt = time.Now().Add(settleTime)
	}
	s.reader.Wake()
}

// loseAll makes all followers sync.
func (s *Session) loseAll() {
	s.overflowed = true
	for _, w := range s.followers {
		if w.state == live {
			w.state = lost
		}
	}
}

// Take returns the queued events, about 2 MiB at most. It does not wait. Call it at least once a second.
func (s *Session) Take() []*vipkvpb.WatchEvent {
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	now := time.Now()
	if !s.settleAt.IsZero() && !now.Before(s.settleAt) {
		s.rights, s.settleAt = s.reader.Rights(), time.Time{}
		s.loseAll()
	}
	if s.outboxBytes < takeBytes { // a reader that is still far behind would soon lose them again
		s.syncLost()
	}
	s.sendTokens(now)
	events := s.take()
	if len(s.outbox) > 0 || s.overflowed || s.tokenIsDue(now) {
		s.reader.Wake()
	}
	return events
}

func (s *Session) take() (events []*vipkvpb.WatchEvent) {
	size, charged := 0, 0
	for _, e := range s.outbox {
		if size >= takeBytes {
			break
		}
		if events, size = append(events, e.WatchEvent), size+e.bytes; len(e.Changes) > 0 {
			charged += e.bytes
		}
	}
	if s.outbox, s.outboxBytes = slices.Delete(s.outbox, 0, len(events)), s.outboxBytes-size; len(s.outbox) == 0 {
		s.outbox = nil
	}
	s.budget.Release(charged)
	s.tenant.queuedBytes -= charged
	return events
}

// syncLost makes the lost followers live again, unless their windows are full.
func (s *Session) syncLost() {
	if !s.overflowed {
		return
	}
	s.overflowed = false
	for _, w := range s.followers {
		if w.state == lost && !w.paused() {
			s.sync(w)
		}
	}
}

// sync makes a follower live, and tells it to catch up with the changes that the feed may have applied (I2).
func (s *Session) sync(w *follower) {
	w.state, w.from = live, max(w.from, s.tenant.feed.newest)
	w.saved = w.from
	s.queue(&vipkvpb.WatchEvent{Ids: []uint64{w.id}, Sync: true, Resolved: uint64(w.from)})
}

func (s *Session) oweToken(w *follower) {
	if !w.owed {
		w.owed, s.owed = true, append(s.owed, owedToken{w, time.Now().Add(tokenInterval)})
	}
}

func (s *Session) tokenIsDue(now time.Time) bool {
	return len(s.owed) > 0 && !now.Before(s.owed[0].due)
}

// sendTokens lets the followers that have had changes move their positions, which shortens their next catch-up.
func (s *Session) sendTokens(now time.Time) {
	for n := 0; n < takeTokens && s.tokenIsDue(now); n++ {
		w, f := s.owed[0].follower, s.tenant.feed
		if s.owed[0], s.owed, w.owed = (owedToken{}), s.owed[1:], false; w.state != live {
			continue
		}
		if w.saved < min(w.delivered, f.resolved) && !s.full() {
			w.saved = f.resolved
			token := f.tokens.Of(w.user, f.TokenRights(s.rights), w.saved)
			s.queue(&vipkvpb.WatchEvent{Ids: []uint64{w.id}, Token: token, Resolved: uint64(w.saved)})
		}
		if w.saved < w.delivered {
			s.oweToken(w)
		}
	}
}

// deliver queues one event for s.recipients. Those for which there is no room are lost.
func (s *Session) deliver(c *vipkvpb.Change, cursorStays bool) {
	t, recipients := s.tenant, s.recipients
	s.recipients = recipients[:0]
	defer clear(recipients)
	if !s.reader.Sees(c.Key) {
		return
	}
	e := &vipkvpb.WatchEvent{Changes: []*vipkvpb.Change{c}, Bytes: uint32(mvcc.ChangeBytes(c)), Ids: make([]uint64, 0, len(recipients)),
		CursorStays: cursorStays}
	for _, w := range recipients {
		if !w.paused() {
			e.Ids = append(e.Ids, w.id)
		}
	}
	full := len(e.Ids) > 0 && (s.full() || s.budget.Take(sizeOf(e)) != nil)
	for _, w := range recipients {
		if full || w.paused() {
			w.state = lost
			t.metrics.overflows.Inc()
		} else {
			w.unacked, w.delivered = w.unacked+int(e.Bytes), max(w.delivered, proto.Timestamp(c.Version))
			s.oweToken(w)
		}
	}
	if full {
		s.overflowed = true
		s.reader.Wake()
	} else if len(e.Ids) > 0 {
		t.metrics.deliveries.Add(float64(len(e.Ids)))
		t.queuedBytes += sizeOf(e)
		s.queue(e)
	}
}

// full reports whether the session may queue no more changes.
func (s *Session) full() bool {
	return s.outboxBytes >= outboxBytesMax || s.outboxBytes >= crowdedOutboxBytes && s.tenant.queuedBytes >= crowdedBytes
}

// refuse queues the event that ends a watch.
func (s *Session) refuse(id uint64, err error) {
	s.queue(&vipkvpb.WatchEvent{Ids: []uint64{id}, Error: s.reader.Describe(err)})
}

func (s *Session) queue(e *vipkvpb.WatchEvent) {
	n := sizeOf(e)
	s.outbox, s.outboxBytes = append(s.outbox, queuedEvent{e, n}), s.outboxBytes+n
	s.reader.Wake()
}

func sizeOf(e *vipkvpb.WatchEvent) int {
	return eventBytes + namesBytes(e.Conversations) + idBytes*len(e.Ids) + len(e.Token) + int(e.Bytes) + 2*len(e.Error.GetMessage())
}
