package watch

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file keeps track of the streams that the reader of an OrderedWatch wants, and of what their leaders know (I6). All
// state is guarded by tenantFeeds.mu.

// interest has the wanted streams of one part.
type interest struct {
	streams map[string]int // the calls of Want without an Unwant
	copy    *interestCopy  // nil if no store is known to have one
	filter  *filter        // of the part's subscription; nil if there is none
}

// interestCopy is what the node knows of a store's copy of an interest. It serves later subscriptions on that store too.
type interestCopy struct {
	store   proto.StoreID
	id      uint64
	updates uint64         // sent so far
	unsent  map[uint32]int // by mvcc.StreamHash: additions less removals, unless that is 0
}

// filter is the state of a subscription with RoundRequest.by_interest. A nil filter ignores all calls from other files.
type filter struct {
	part   *part
	intake *intake
	start  proto.Timestamp // the end of the round that has subscribed
	// members is the newest pushed change of members, or else start. The store needs to hear when that is handled.
	members proto.Timestamp
	// handled is that of the last update. While it is 0, the store leaves nothing out.
	handled proto.Timestamp
	// unsent and inFlight stand for the additions without which the store may be filtering. Each is nil if there are none, and
	// is closed when the store has confirmed them, or the subscription has ended.
	unsent, inFlight chan struct{}
	due              bool // it is in poller.due; guarded by receiver.mu
}

// Want asks for the changes of a stream, until Unwant has been called as often. Any goroutine may call both, also after Close.
//
// If the reader calls it for a change of members before its next call of Next, it gets all changes of the stream from that
// one on. Otherwise, see AwaitWanted.
func (w *OrderedWatch) Want(stream string) { w.count(stream, 1) }

// Unwant undoes one call of Want.
func (w *OrderedWatch) Unwant(stream string) { w.count(stream, -1) }

func (w *OrderedWatch) count(stream string, n int) {
	w.sub.feeds.mu.Lock()
	defer w.sub.feeds.mu.Unlock()
	in := &w.watcher.partAt([]byte(stream)).interest
	if in.streams == nil {
		in.streams = map[string]int{}
	}
	before := in.streams[stream]
	if addCount(in.streams, stream, n); before != 0 && before+n != 0 {
		return
	}
	if in.copy != nil {
		addCount(in.copy.unsent, mvcc.StreamHash(w.sub.feeds.tenant, stream), n)
	}
	if f := in.filter; f != nil && f.handled != 0 {
		if n > 0 && f.unsent == nil {
			f.unsent = make(chan struct{})
		}
		f.schedule(false)
	}
}

func addCount[K comparable](counts map[K]int, key K, n int) {
	if counts[key] += n; counts[key] == 0 {
		delete(counts, key)
	}
}

// AwaitWanted waits until no leader leaves out the given streams, which must be wanted. The watch then misses none of their
// changes that a read which begins afterwards can miss. Any goroutine may call it.
func (w *OrderedWatch) AwaitWanted(ctx context.Context, streams [][]byte) error {
	var confirmations []chan struct{}
	w.sub.feeds.mu.Lock()
	for _, name := range streams {
		switch f := w.watcher.partAt(name).interest.filter; {
		case f == nil:
		case f.unsent != nil: // these are confirmed after those in flight
			f.schedule(true)
			confirmations = append(confirmations, f.unsent)
		case f.inFlight != nil:
			confirmations = append(confirmations, f.inFlight)
		}
	}
	w.sub.feeds.mu.Unlock()
	for _, confirmed := range confirmations {
		if err := w.sub.feeds.hub.cfg.Wait.Await(ctx, confirmed); err != nil {
			return err
		}
	}
	return nil
}

// divide moves the streams from border on into a new interest. The part must not be following a subscription.
func (in *interest) divide(border string) (rest interest) {
	if len(in.streams) == 0 {
		return rest
	}
	left := map[string]int{} // a map does not shrink
	rest.streams = map[string]int{}
	for name, n := range in.streams {
		if name < border {
			left[name] = n
		} else {
			rest.streams[name] = n
		}
	}
	in.streams, in.copy = left, nil
	return rest
}

// filters reports whether the feed's subscriptions should be by interest.
func (f *feed) filters() bool {
	return f.source.ordered && f.hub.cfg.ClusterVersion.Open(version.Scale)
}

// beginFilter returns the filter of the subscription that the loop is about to follow, or nil if it needs none.
func (l *loop) beginFilter(in *intake) *filter {
	l.feed.mu.Lock()
	defer l.feed.mu.Unlock()
	if !in.byInterest || len(l.parts) == 0 {
		return nil
	}
	p := l.parts[0] // the only one; see feed.loopFor
	p.interest.filter = &filter{part: p, intake: in, start: l.cursor.from, members: l.cursor.from}
	p.interest.filter.noteHandled()
	p.w.sub.Wake() // the reader handles the start even if its round had no changes
	return p.interest.filter
}

// end releases those who wait for the store. The loop must take no more pushes of the subscription.
func (f *filter) end() {
	if f == nil {
		return
	}
	if f.isCurrent() {
		f.part.interest.filter = nil
	}
	confirm(&f.unsent)
	confirm(&f.inFlight)
}

func (f *filter) isCurrent() bool { return f.part.interest.filter == f }

func confirm(additions *chan struct{}) {
	if *additions != nil {
		close(*additions)
		*additions = nil
	}
}

// notePush must be called before a push is published.
func (f *filter) notePush(push *internalpb.ChangePush) {
	for i := 0; f != nil && i < len(push.Changes); i++ {
		if c := push.Changes[i]; c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_MEMBER {
			f.members = max(f.members, proto.Timestamp(c.Version))
		}
	}
}

// noteHandled schedules an update if part.handled lets the store leave out more. The first one ends a time without any filter.
func (f *filter) noteHandled() {
	if f != nil && f.handled < f.members && f.part.handled > f.handled && f.part.handled >= f.start {
		f.schedule(f.handled == 0)
	}
}

func (f *filter) schedule(urgent bool) { f.part.w.feed.hub.receiver.schedule(f, urgent) }

// nextUpdate returns the update for the subscription's store, with about room streams at most, and the copy that it changes.
// It returns nil if the subscription has ended. newID returns an unused id.
func (f *filter) nextUpdate(store proto.StoreID, room int, newID func() uint64) (*internalpb.InterestUpdate, *interestCopy) {
	if !f.isCurrent() {
		return nil, nil
	}
	in := &f.part.interest
	if in.copy == nil || in.copy.store != store {
		in.copy = &interestCopy{store: store, id: newID(), unsent: make(map[uint32]int, len(in.streams))}
		for name := range in.streams {
			in.copy.unsent[mvcc.StreamHash(f.part.w.feed.tenant, name)]++
		}
	}
	c := in.copy
	c.updates++
	u := &internalpb.InterestUpdate{Interest: c.id, Number: c.updates}
	for hash, n := range c.unsent {
		if len(u.Add)+len(u.Remove) >= room {
			break
		}
		for delete(c.unsent, hash); n > 0; n-- {
			u.Add = append(u.Add, hash)
		}
		for ; n < 0; n++ {
			u.Remove = append(u.Remove, hash)
		}
	}
	slices.Sort(u.Add) // a simulation must repeat its messages
	slices.Sort(u.Remove)
	if len(c.unsent) > 0 {
		f.schedule(true)
		return u, c
	}
	c.unsent = map[uint32]int{} // frees the room of a first update
	f.handled, f.inFlight, f.unsent = f.part.handled, f.unsent, nil
	u.Subscription, u.Handled = f.intake.id, uint64(f.handled)
	return u, c
}

// updated takes the outcome of an update of the copy c. Unless the store has applied it, the copy is unknown.
func (f *filter) updated(c *interestCopy, applied bool) {
	if applied {
		confirm(&f.inFlight)
		return
	}
	if f.part.interest.copy == c {
		f.part.interest.copy = nil
	}
	f.part.w.feed.hub.receiver.end(f.intake) // its loop calls end
}
