package watch

import (
	"context"
	"errors"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// A loop's round waits for busyWait while changes come that often, which keeps it on the pipe between nodes.
	// Otherwise it waits for idleWait.
	busyWait = 100 * time.Millisecond
	idleWait = 3 * time.Second
	// A loop pauses for idlePause after a round that no watch wanted. After one with gatherChanges or more it pauses for
	// gatherPause. Rounds then grow with the load, and leave the processors to the writes.
	idlePause     = 10 * time.Millisecond
	gatherPause   = 2 * time.Millisecond
	gatherChanges = 16
	// pageBytes is the size of the pages that loops and parts read.
	pageBytes = 256 << 10
)

// tenantFeeds has the watches of one tenant on this node.
type tenantFeeds struct {
	hub    *Hub
	tenant proto.TenantID
	users  int // subscriptions; guarded by Hub.mu

	mu       sync.Mutex
	bySource map[source]*feed
}

// feedLocked returns the feed of a source. An OrderedWatch shares none, because its loops get only what it wants.
func (f *tenantFeeds) feedLocked(of source) *feed {
	if of.ordered {
		return &feed{tenantFeeds: f, source: of}
	}
	if f.bySource[of] == nil {
		f.bySource[of] = &feed{tenantFeeds: f, source: of}
	}
	return f.bySource[of]
}

// feed has a tenant's watches on one source. So the ranges leave out the members and cursors that nobody wants.
type feed struct {
	*tenantFeeds
	source   source
	watchers index
	loops    []*loop // sorted, without overlaps; each has a part
}

// loop gets the changes of a span, by pushes or else round after round, and passes them to its parts.
type loop struct {
	feed     *feed
	bounds   span // the names for which it is responsible; as far as is known, in one range
	reads    span // covers the parts; within bounds
	parts    []*part
	cursor   cursor
	previous cursor // before the newest page
	// tail, if set, is where the last range of the loop's only stream begins. Rounds wait there, where records are
	// appended, so an edit of an older record may take idleWait to arrive.
	tail string
	// interrupt ends the loop's subscription or cancels its round in flight, and makes the loop discard the result.
	interrupt context.CancelFunc
}

// overlapping returns the indexes [first, end) of the loops that overlap a span.
func (f *feed) overlapping(s span) (first, end int) {
	first = sort.Search(len(f.loops), func(i int) bool { return f.loops[i].bounds.endsAfter(s.lo) })
	return first, sort.Search(len(f.loops), func(i int) bool { return !s.endsAfter(f.loops[i].bounds.lo) })
}

// horizon returns the earliest timestamp, from now on, after which the loops of a span have all changes before them.
func (f *feed) horizon(s span, now proto.Timestamp) proto.Timestamp {
	first, end := f.overlapping(s)
	for _, l := range f.loops[first:end] {
		now = max(now, l.cursor.horizon())
	}
	return now
}

// attach divides a part among the loops of its span, and starts loops where there are none. The part's cursor must be
// between rounds. now is a timestamp that was taken after the watch had begun (I3).
func (f *feed) attach(p *part, now proto.Timestamp) {
	joined := max(f.horizon(p.span, now), p.cursor.from)
	for p != nil {
		l, rest := f.loopFor(p, now), (*part)(nil)
		if !l.bounds.covers(p.span) {
			rest = p.divide(l.bounds.hi)
		}
		if p.joined = joined; p.cursor.from < joined {
			p.cursor.to = joined
			p.lag()
		}
		l.add(p)
		p.noteMove()
		p = rest
	}
}

// loopFor returns the loop of a part's first name. A new loop fills the whole gap between its neighbours. But each part of an
// OrderedWatch has a loop of its own, whose subscription follows that part's interest.
func (f *feed) loopFor(p *part, now proto.Timestamp) *loop {
	i, _ := f.overlapping(span{lo: p.lo})
	if i < len(f.loops) && f.loops[i].bounds.contains(p.lo) {
		return f.loops[i]
	}
	l := &loop{cursor: cursor{from: now}}
	if i > 0 {
		l.bounds.lo = f.loops[i-1].bounds.hi
	}
	if i < len(f.loops) {
		l.bounds.hi = f.loops[i].bounds.lo
	}
	if f.source.ordered {
		l.bounds = p.span
	}
	f.insert(l)
	return l
}

func (f *feed) insert(l *loop) {
	l.feed = f
	i, _ := f.overlapping(l.bounds)
	f.loops = slices.Insert(f.loops, i, l)
	f.hub.spawn(l.run)
}

// add gives the loop a part. If the loop has to read more for it, it widens to a whole prefix, so that many similar
// watches interrupt it only a few times.
func (l *loop) add(p *part) {
	if len(l.parts) == 0 {
		l.reads = p.span
	} else if !l.reads.covers(p.span) {
		l.reads = prefixSpan(l.reads.hull(p.span).prefix()).clip(l.bounds)
		l.discardRound()
	}
	p.loop, p.loopSlot = l, len(l.parts)
	l.parts = append(l.parts, p)
}

// remove takes a part from the loop. The loop ends with its last part.
func (l *loop) remove(p *part) {
	p.loop, l.parts = nil, removeSlot(l.parts, p, func(p *part) *int { return &p.loopSlot })
	l.endIfUnused()
}

func (l *loop) endIfUnused() {
	if len(l.parts) == 0 {
		i, _ := l.feed.overlapping(l.bounds)
		l.feed.loops = slices.Delete(l.feed.loops, i, i+1)
		l.discardRound()
	}
}

func (l *loop) discardRound() {
	if l.interrupt != nil {
		l.interrupt()
	}
}

// run reads rounds and follows subscriptions while the loop has parts.
func (l *loop) run(ctx context.Context) {
	f, h := l.feed, l.feed.hub
	q := query{tenant: f.tenant, limit: changesMax, maxBytes: pageBytes, wait: idleWait}
	var changedMs int64 // the end of the last round with changes
	// A round that subscribes does not wait. So if it brings no push, a waiting round comes before the next attempt.
	subscribe := true
	for {
		f.mu.Lock()
		if len(l.parts) == 0 {
			f.mu.Unlock()
			return
		}
		at, tail, in := l.cursor, l.tail, (*intake)(nil)
		if subscribe && at.to == 0 && tail == "" {
			in = h.receiver.open(f.filters())
		}
		round, cancel := h.cfg.Wait.WithTimeout(ctx, 2*roundTimeout+idleWait)
		discarded := false // guarded by f.mu
		l.interrupt = func() { discarded = true; cancel(); h.receiver.end(in) }
		q.target, q.intake = target{f.source, l.reads}, in
		f.mu.Unlock()

		p, err := l.read(round, q, at, tail)
		var unavailableEnd string
		waits := f.source.ordered && !errors.Is(round.Err(), context.Canceled) && h.isOutage(ctx, err)
		cancel()
		if waits {
			unavailableEnd = h.rangeEnd(ctx, q, at)
		}
		pause := time.Duration(0)
		f.mu.Lock()
		switch {
		case discarded:
			p.subscribed = false
		case waits:
			if pause = outagePause; unavailableEnd != "" {
				l.cutAt(unavailableEnd)
			}
		case err != nil: // alone, each part either gets past the error or reports it
			for len(l.parts) > 0 {
				l.parts[0].detach(l.cursor)
			}
		default:
			pause = l.advance(p)
		}
		subscribe = in == nil || discarded || p.rangeEnded
		f.mu.Unlock()
		if p.subscribed {
			subscribe, pause = l.follow(ctx, in, q.span) || subscribe, 0
		}
		h.receiver.end(in)
		if q.wait = idleWait; len(p.changes) > 0 {
			before := changedMs
			if changedMs = p.next.horizon().Physical(); changedMs-before < busyWait.Milliseconds() {
				q.wait = busyWait
			}
		}
		if pause > 0 {
			_ = h.cfg.Wait.Sleep(ctx, pause) // after the end of ctx, the next round fails
		}
	}
}

// read reads the loop's next page.
func (l *loop) read(ctx context.Context, q query, at cursor, tail string) (page, error) {
	if at.to == 0 && tail != "" {
		probe := q
		probe.keysOnly, probe.limit = true, 1
		p, err := l.feed.hub.fetch(ctx, probe, cursor{from: at.from, key: tail})
		if err != nil || p.next.horizon() == at.from {
			return page{next: at}, err
		}
		at.to = p.next.horizon()
	}
	if at.to != 0 {
		q.wait = 0
	}
	return l.feed.hub.fetch(ctx, q, at)
}

// advance publishes a page, follows a split, and returns how long the loop should pause.
func (l *loop) advance(p page) (pause time.Duration) {
	if l.cursor.to == 0 {
		l.tail = ""
	}
	wanted := l.publish(p)
	if p.rangeEnded && p.next.key != "" && len(l.parts) > 0 {
		if l.cutAt(p.next.key) {
			l.tail = p.next.key
		}
	}
	switch {
	case p.next.to != 0:
	case len(p.changes) > 0 && !wanted:
		return idlePause
	case len(p.changes) == 0 || len(p.changes) >= gatherChanges:
		return gatherPause
	}
	return 0
}

// publish passes the changes of a page to the parts that want them, and reports whether there are any.
func (l *loop) publish(pg page) bool {
	var touched []*part
	for _, c := range pg.changes {
		var bare *vipkvpb.Change
		l.feed.watchers.each(c.Key, func(w *watcher) {
			p := w.partAt(c.Key)
			if p.loop != l || proto.Timestamp(c.Version) <= p.joined {
				return
			}
			if len(p.matched) == 0 {
				touched = append(touched, p)
			}
			if !w.keysOnly {
				p.matched = append(p.matched, c)
				return
			}
			if bare == nil {
				bare = withoutValue(c)
			}
			p.matched = append(p.matched, bare)
		})
	}
	l.previous, l.cursor = l.cursor, pg.next
	if l.feed.source.ordered { // other loops may have many parts
		for _, p := range l.parts {
			p.noteMove()
		}
	}
	for _, p := range touched {
		changes := p.matched
		if p.matched = nil; !p.offer(changes) {
			p.detach(l.previous)
		}
	}
	return len(touched) > 0
}

func withoutValue(c *vipkvpb.Change) *vipkvpb.Change {
	bare := &vipkvpb.Change{Kind: c.Kind, Key: c.Key, Version: c.Version, ExpiresMs: c.ExpiresMs, Imported: c.Imported,
		CursorStays: c.CursorStays, Truncated: c.Truncated, FloorSeq: c.FloorSeq, KeepMs: c.KeepMs, Removed: c.Removed, Erased: c.Erased}
	if r := c.Record; r != nil {
		bare.Record = &vipkvpb.Record{Seq: r.Seq, ClientId: r.ClientId, Version: r.Version, State: r.State,
			AppendedVersion: r.AppendedVersion, Sender: r.Sender, TimeMs: r.TimeMs, Quiet: r.Quiet}
	}
	if m := c.Member; m != nil {
		bare.Member = &vipkvpb.Member{User: m.User, FirstSeq: m.FirstSeq, ReadOnly: m.ReadOnly, ReadSeq: m.ReadSeq, Version: m.Version}
	}
	if a := c.Annotation; a != nil {
		bare.Annotation = &vipkvpb.AnnotationChange{Seq: a.Seq, User: a.User, Deleted: a.Deleted}
	}
	return bare
}

// cutAt cuts the loop at the end of a range, in routing form. It reports whether that end lies inside a stream.
func (l *loop) cutAt(rangeEnd string) (inside bool) {
	border, inside := mvcc.NameAt([]byte(rangeEnd))
	if inside {
		l.cut(string(border) + "\x00") // (I2)
	}
	l.cut(string(border))
	return inside
}

// cut gives the names from border on to a new loop, which continues at the same cursor.
func (l *loop) cut(border string) {
	if len(l.parts) == 0 || border <= l.bounds.lo || !l.bounds.endsAfter(border) {
		return
	}
	right := &loop{bounds: span{border, l.bounds.hi}, cursor: l.cursor}
	parts := l.parts
	l.bounds.hi, l.parts = border, nil
	for _, p := range parts {
		switch {
		case p.lo >= border:
			right.add(p)
		case p.endsAfter(border):
			right.add(p.divide(border))
			l.add(p)
		default:
			l.add(p)
		}
	}
	l.endIfUnused()
	if len(right.parts) > 0 {
		l.feed.insert(right)
	}
}
