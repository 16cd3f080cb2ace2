package txn

import (
	"bytes"
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// A lane's recent writes take at most recentBytesMax, and are kept for recentMillis. The list is dropped when no
	// round has used it for that long.
	recentBytesMax = 2 << 20
	recentMillis   = 10_000
	// recentOverhead is the memory of an entry besides its key.
	recentOverhead = 64
	// cleanSpansMax bounds recentWrites.clean.
	cleanSpansMax = 16
	// roundCheckInterval is how often a waiting round checks that the range's term and epoch are the same.
	roundCheckInterval = 200 * time.Millisecond
)

// recentWrites lists the keys that a watched lane has written, in one term and epoch. It lets a round wait for a
// change, and then read only the keys that have changed. Groups are noted before their latches are released, so a
// round that has waited for the writers finds their keys here (I3).
type recentWrites struct {
	term, epoch uint64

	mu sync.Mutex
	// since is 0 until a timestamp has been taken after the list's registration. The list has every version above it.
	since  proto.Timestamp
	usedAt proto.Timestamp // the end of the newest round
	groups []notedGroup    // in the order of their outcomes, which is not that of their timestamps
	// intents has the intents that were written since the registration, by key. clean lists spans in which a scan has
	// found no earlier ones, sorted and without overlaps.
	intents map[string]mvcc.Span
	clean   []mvcc.Span
	bytes   int
	waiters []*roundWaiter
}

type notedGroup struct {
	versions []mvcc.RoundWrite
	newest   proto.Timestamp // of the versions of this group and of all earlier ones
	bytes    int
}

// roundWaiter is a round that waits for a version in its span.
type roundWaiter struct {
	span mvcc.Span
	wake chan struct{}
}

// noteWrites records the batch of a proposal whose outcome is err.
func (l *lane) noteWrites(cmd *internalpb.Command, encoded []byte, err error) {
	r := l.recent.Load()
	if r == nil {
		return
	}
	batch, decodeErr := storage.Decode(encoded)
	if err != nil || decodeErr != nil || cmd.EvalTerm != r.term || cmd.EpochVersion != r.epoch || !r.note(&batch) {
		r.end()
		l.recent.CompareAndSwap(r, nil)
	}
}

// note adds a batch, and wakes the rounds that wait for it. It returns false if the list should be dropped.
func (r *recentWrites) note(batch *storage.Batch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := notedGroup{newest: r.newestLocked()}
	mvcc.RoundWrites(batch, func(key []byte, w mvcc.RoundWrite) {
		if w.At != 0 {
			g.versions, g.newest, g.bytes = append(g.versions, w), max(g.newest, w.At), g.bytes+len(key)+recentOverhead
			return
		}
		if _, known := r.intents[string(key)]; known {
			delete(r.intents, string(key))
			r.bytes -= 2 * (len(key) + recentOverhead)
		}
		if !w.Ended {
			r.intents[string(key)] = w.Span
			r.bytes += 2 * (len(key) + recentOverhead)
		}
	})
	if len(g.versions) > 0 {
		r.groups, r.bytes = append(r.groups, g), r.bytes+g.bytes
	}
	for _, waiter := range r.waiters {
		if slices.ContainsFunc(g.versions, func(w mvcc.RoundWrite) bool { return within(w.Start, waiter.span) }) {
			wait.Signal(waiter.wake)
		}
	}
	oldMs := g.newest.Physical() - recentMillis
	for len(r.groups) > 0 && r.since != 0 && (r.bytes > recentBytesMax || r.groups[0].newest.Physical() < oldMs) {
		r.since, r.bytes = max(r.since, r.groups[0].newest), r.bytes-r.groups[0].bytes
		r.groups[0], r.groups = notedGroup{}, r.groups[1:]
	}
	return r.bytes <= recentBytesMax && (r.usedAt == 0 || r.usedAt.Physical() >= oldMs)
}

// end makes a list useless to the rounds that hold it. It must be called before the list is taken from its lane.
func (r *recentWrites) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.since, r.groups = keys.NewestVersion, nil
	for _, waiter := range r.waiters {
		wait.Signal(waiter.wake)
	}
}

func within(key []byte, s mvcc.Span) bool { return keys.Within(key, s.Start, s.End) }

func (r *recentWrites) newestLocked() proto.Timestamp {
	if len(r.groups) == 0 {
		return 0
	}
	return r.groups[len(r.groups)-1].newest
}

// versionsLocked yields the noted versions in a span that lie above from.
func (r *recentWrites) versionsLocked(s mvcc.Span, from proto.Timestamp, yield func(mvcc.RoundWrite)) {
	first := sort.Search(len(r.groups), func(i int) bool { return r.groups[i].newest > from })
	for _, g := range r.groups[first:] {
		for _, w := range g.versions {
			if w.At > from && within(w.Start, s) {
				yield(w)
			}
		}
	}
}

// poll returns the newest version above from in w's span, or 0. If there is none, w waits until stopWaiting. known is
// false if the list does not reach back to from.
func (r *recentWrites) poll(w *roundWaiter, from proto.Timestamp) (newest proto.Timestamp, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.since == 0 || from < r.since {
		return 0, false
	}
	r.versionsLocked(w.span, from, func(v mvcc.RoundWrite) { newest = max(newest, v.At) })
	if newest == 0 && !slices.Contains(r.waiters, w) {
		r.waiters = append(r.waiters, w)
	}
	return newest, true
}

func (r *recentWrites) stopWaiting(w *roundWaiter) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiters = slices.DeleteFunc(r.waiters, func(o *roundWaiter) bool { return o == w })
}

// keysFor returns the keys that the round (from, to] must visit in a span.
func (r *recentWrites) keysFor(s mvcc.Span, from, to proto.Timestamp) mvcc.RecentWrites {
	r.mu.Lock()
	r.usedAt = max(r.usedAt, to)
	covers := func(c mvcc.Span) bool { return within(s.Start, c) && bytes.Compare(s.End, c.End) <= 0 }
	if r.since == 0 || from < r.since || !slices.ContainsFunc(r.clean, covers) {
		r.mu.Unlock()
		return mvcc.RecentWrites{}
	}
	var spans []mvcc.Span
	r.versionsLocked(s, from, func(w mvcc.RoundWrite) {
		if w.At <= to {
			spans = append(spans, w.Span)
		}
	})
	for _, in := range r.intents {
		if bytes.Compare(in.Start, s.Start) < 0 {
			in.Start = s.Start
		}
		if within(in.Start, s) && bytes.Compare(in.Start, in.End) < 0 {
			spans = append(spans, in)
		}
	}
	r.mu.Unlock()
	return mvcc.RecentWrites{Complete: true, Spans: union(spans)}
}

// union sorts spans, and joins those that overlap or touch.
func union(spans []mvcc.Span) []mvcc.Span {
	slices.SortFunc(spans, mvcc.Span.Compare)
	out := spans[:0]
	for _, s := range spans {
		if n := len(out) - 1; n < 0 || bytes.Compare(out[n].End, s.Start) < 0 {
			out = append(out, s)
		} else if bytes.Compare(out[n].End, s.End) < 0 {
			out[n].End = s.End
		}
	}
	return out
}

// scanned records that a read at a timestamp has met no intent in a span. Any intent there was written after that
// timestamp, so the list has it if the list is older.
func (r *recentWrites) scanned(s mvcc.Span, at proto.Timestamp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.since == 0 || at < r.since {
		return
	}
	if r.clean = union(append(r.clean, s)); len(r.clean) > cleanSpansMax {
		r.clean = append(r.clean[:0], s)
	}
}

// executeRound carries out a page of a round. It first waits for a change if the command allows that, without a view,
// an evaluation slot or a share of the store.
func (c *command) executeRound(ctx context.Context) (*mvcc.Response, error) {
	l := c.e.lane(laneID{c.Range, c.Tenant})
	defer c.e.releaseLane(l, 1)
	if err := c.checkRange(ctx); err != nil {
		return nil, err
	}
	if c.Round.From != 0 && !c.ForBackup() { // a list of recent writes would cost each write, and save a backup little
		if err := c.useRecent(ctx, l); err != nil {
			return nil, err
		}
		if c.Round.To == 0 && c.Round.WaitMs > 0 && !c.subscribes() && c.HoldsRound(c.state.Descriptor.GetEnd()) {
			if err := c.awaitChange(ctx); err != nil {
				return nil, err
			}
		}
	}
	resp, err := c.readRound(ctx, l)
	if err == nil && c.recent != nil && !c.recentKeys.Complete && len(c.pushed) == 0 && c.sameRange(c.recent) {
		read := c.Spans[0]
		if page := mvcc.AnswerOf[*internalpb.RoundResponse](resp); len(page.ResumeKey) > 0 {
			read.End = keys.FromRouting(c.Tenant, page.ResumeKey)
		}
		c.recent.scanned(read, c.readTS)
	}
	return resp, err
}

// checkRange checks that this store leads the range in the command's epoch.
func (c *command) checkRange(ctx context.Context) error {
	if err := c.begin(ctx, 0); err != nil {
		return err
	}
	return c.checkEpoch()
}

func (c *command) sameRange(r *recentWrites) bool {
	return r != nil && r.term == c.state.Term && r.epoch == c.state.Descriptor.GetEpoch().GetVersion()
}

// useRecent sets c.recent to the lane's list. It registers one if there is none, and then takes the timestamp from
// which the list is complete.
func (c *command) useRecent(ctx context.Context, l *lane) error {
	r := l.recent.Load()
	if !c.sameRange(r) {
		fresh := &recentWrites{term: c.state.Term, epoch: c.Epoch, intents: map[string]mvcc.Span{}}
		if r != nil {
			r.end()
		}
		if !l.recent.CompareAndSwap(r, fresh) {
			return nil
		}
		r = fresh
	}
	c.recent = r
	r.mu.Lock()
	begun := r.since != 0
	r.mu.Unlock()
	if begun {
		return nil
	}
	now, err := c.timestamps(ctx, 1)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.since == 0 {
		r.since, r.usedAt = now, now
	}
	return err
}

// awaitChange returns when the round's span has a new version, or may have one, or the command's time is over. In the
// first case the round ends at that version, which spares it the call to the oracle and the wait for later writes.
func (c *command) awaitChange(ctx context.Context) error {
	if c.recent == nil {
		return nil
	}
	w := &roundWaiter{span: c.Spans[0], wake: make(chan struct{}, 1)}
	defer c.recent.stopWaiting(w)
	for left := time.Duration(c.Round.WaitMs) * time.Millisecond; left > 0; {
		newest, known := c.recent.poll(w, proto.Timestamp(c.Round.From))
		if newest != 0 && uint64(newest) <= c.e.maxSeenTS.Load() {
			c.readTS = newest
		}
		if newest != 0 || !known {
			return nil
		}
		timer, cancel := c.e.cfg.Wait.WithTimeout(ctx, min(left, roundCheckInterval))
		timedOut := c.e.cfg.Wait.Await(timer, w.wake) != nil
		cancel()
		if !timedOut {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		left -= roundCheckInterval
		if err := c.checkRange(ctx); err != nil || !c.sameRange(c.recent) {
			return err
		}
	}
	return nil
}

// findRecent sets c.recentKeys. The round must have waited for the writers.
func (c *command) findRecent() {
	c.recentKeys = mvcc.RecentWrites{}
	if !c.sameRange(c.recent) {
		return
	}
	s := c.Spans[0]
	if end := c.state.Descriptor.GetEnd(); len(end) > 0 && bytes.Compare(end, s.End) < 0 {
		s.End = end
	}
	c.recentKeys = c.recent.keysFor(s, proto.Timestamp(c.Round.From), c.readTS)
}
