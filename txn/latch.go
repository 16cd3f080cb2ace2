package txn

import (
	"bytes"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/btree"

	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// latches orders the commands of one tenant on one range: writes that touch the same keys run one after the other. A
// write takes exclusive write latches on the keys that it changes, and shared read latches on the keys that it only
// checks. Reads take no latches; they call Wait.
//
// A write takes all its spans at once and waits only for writes that came before it. So there is no deadlock, and the
// order is first come, first served. Writes of one group hold their latches together (joinLocked).
type latches struct {
	waitersMax int
	wait       wait.Scheduler

	mu struct { // never held while waiting
		sync.Mutex
		points       *btree.BTreeG[*point] // latches on single keys, sorted by key
		multiKey     []*guard              // guards with multi-key spans, in order of arrival
		holders      []*guard              // guards that hold write latches, in any order
		waiters      int                   // number of waiting guards and callers of Wait
		waitingSpans int                   // total number of spans of all waiting guards
		probe        point                 // see findLocked
	}
}

// point is one key with a latch on it.
type point struct {
	key     []byte
	writer  *guard              // the newest guard that writes the key, waiting or not
	holder  *guard              // the newest guard that holds the write latch
	readers map[*guard]struct{} // guards that read the key and came after writer, waiting or not
}

// guard is a command's place in the order of the latches. A guard waits until all conflicting guards that came before
// it are released. Then its turn has come, that is, it is granted its latches, and holds them until it is released.
// latches.mu protects the fields. guard.write no longer changes once the guard holds its latches.
type guard struct {
	spans      []mvcc.Span // in the order of mvcc.Command.Spans; never changed in place
	writeSpans int         // number of written spans; they come first in spans
	points     []*point    // points[i] is the latch of spans[i]; nil for a multi-key span
	onePoint   [1]*point   // the memory of points, if there is one span
	multiKey   bool        // some of its spans cover more than one key
	// onGranted is called once, under the mutex, when the guard's turn comes. It is not called if the guard joins a
	// group or was abandoned.
	onGranted       func()
	write           *write        // nil if write.ownEntry is set, and after Abandon
	blockers        int           // number of guards that this guard waits for
	blockersInGroup int           // blockers that are in the group; used only by joinLocked
	dependents      []*guard      // guards that wait for this one, each once
	link            *guard        // see chain; after joinLocked, it belongs to the group's goroutine
	held            bool          // the guard holds its latches
	abandoned       bool          // Abandon was called while the guard waited
	holderIndex     int           // index in latches.mu.holders
	timestamp       atomic.Uint64 // the write's fresh timestamp, once it has one
	released        chan struct{} // closed on release; nil until a caller of Wait needs it
}

// newLatches returns latches on which at most waitersMax commands may wait. Further commands are refused with
// *rpcerr.ThrottledError.
func newLatches(waitersMax int, w wait.Scheduler) *latches {
	l := &latches{waitersMax: waitersMax, wait: w}
	l.mu.points = btree.NewG(16, func(a, b *point) bool { return bytes.Compare(a.key, b.key) < 0 })
	return l
}

// spansPerWaiter is the average number of spans allowed per waiting command. It bounds memory: even an abandoned
// command retains about 100 bytes per written key until its turn comes.
const spansPerWaiter = 256

// throttledRetry is the time after which a refused caller may retry.
const throttledRetry = 20 * time.Millisecond

// Enter queues the guard behind all guards that conflict with its spans. If there are none, its turn comes at once. The
// caller must release the guard after its turn (releaseLocked), or call Abandon while the guard still waits. Enter
// fails with *rpcerr.ThrottledError if the guard would have to wait and too many commands wait already.
func (l *latches) Enter(g *guard) error {
	for g.writeSpans < len(g.spans) && g.spans[g.writeSpans].Write {
		g.writeSpans++
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	// The first waiting guard may have any number of spans.
	full := l.mu.waiters >= l.waitersMax ||
		l.mu.waitingSpans > 0 && l.mu.waitingSpans+len(g.spans) > l.waitersMax*spansPerWaiter
	if full && l.blockedLocked(g.spans) {
		return errTooManyWaiters()
	}
	l.enterLocked(g)
	if g.blockers == 0 {
		l.holdLocked(g)
		g.onGranted()
		return nil
	}
	fault.Reached("latch-conflict")
	l.mu.waiters++
	l.mu.waitingSpans += len(g.spans)
	return nil
}

// endWaitLocked updates the counts when a guard stops waiting.
func (l *latches) endWaitLocked(g *guard) {
	l.mu.waiters--
	l.mu.waitingSpans -= len(g.spans)
}

// Abandon cancels a waiting guard whose command will not run. It returns false if the guard already holds its latches,
// in which case the caller must release it.
//
// Abandon drops the read latches and sets g.write to nil. The guard stays queued for its write latches, and
// is released when its turn comes. This is because a guard waits only for the previous writer of a key: if A, B and C
// write the same key, removing B would let C run concurrently with A.
func (l *latches) Abandon(g *guard) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if g.held {
		return false
	}
	fault.Reached("latch-abandoned")
	g.abandoned, g.onGranted, g.write = true, nil, nil
	l.leavePointsLocked(g, g.writeSpans)
	l.mu.waitingSpans -= len(g.spans) - g.writeSpans
	g.spans, g.points = slices.Clone(g.spans[:g.writeSpans]), slices.Clone(g.points[:g.writeSpans])
	return true
}

// joinLocked appends to group the guards that wait only for members of the group, and returns the extended group. In
// the result, each guard comes after the guards that it waited for. The added guards hold their latches too, so the
// whole group must be released together. add is called with the write of each such guard, and returns false if the
// group has no room for it.
func (l *latches) joinLocked(group []*guard, add func(*write) bool) []*guard {
	var touched []*guard
	firstAdded := len(group)
	for i := 0; i < len(group); i++ {
		for _, dep := range group[i].dependents {
			touched = append(touched, dep)
			dep.blockersInGroup++
			ownEntry := dep.write == nil && !dep.abandoned
			if dep.blockersInGroup < dep.blockers || ownEntry {
				continue
			}
			if dep.abandoned || add(dep.write) {
				dep.held = true
				group = append(group, dep)
			}
		}
	}
	for _, dep := range touched {
		dep.blockersInGroup = 0
	}
	for _, g := range group {
		g.dependents = slices.DeleteFunc(g.dependents, func(dep *guard) bool {
			if dep.held {
				dep.joinChain(g)
			}
			return dep.held
		})
	}
	for _, g := range group[firstAdded:] {
		g.blockers = 0
		l.endWaitLocked(g)
		l.holdLocked(g)
	}
	return group
}

// Wait blocks until the writers that currently hold latches in the spans have released them. It ignores writers that
// are still queued for their latches. It fails with the context's error or *rpcerr.ThrottledError.
func (l *latches) Wait(ctx context.Context, spans []mvcc.Span) error {
	return l.WaitUpTo(ctx, spans, math.MaxUint64)
}

// WaitUpTo is like Wait, but also ignores, for a multi-key span, the writers whose timestamp is known to be above at.
func (l *latches) WaitUpTo(ctx context.Context, spans []mvcc.Span, at uint64) error {
	l.mu.Lock()
	releases := l.releasesLocked(spans, at)
	if len(releases) == 0 {
		l.mu.Unlock()
		return nil
	}
	if l.mu.waiters >= l.waitersMax {
		l.mu.Unlock()
		return errTooManyWaiters()
	}
	l.mu.waiters++
	l.mu.Unlock()
	defer l.stopWaiting()
	fault.Reached("latch-conflict")
	for _, released := range releases {
		if err := l.wait.Await(ctx, released); err != nil {
			return err
		}
	}
	return nil
}

// IsFree reports whether Wait would return at once.
func (l *latches) IsFree(s mvcc.Span) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.releasesLocked([]mvcc.Span{s}, math.MaxUint64)) == 0
}

// stopWaiting removes a caller of Wait from the number of waiters.
func (l *latches) stopWaiting() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.waiters--
}

func errTooManyWaiters() error {
	return rpcerr.Throttled("too many commands wait for the same keys", throttledRetry)
}

// releasesLocked returns a channel for each writer that holds a latch in the spans. The channel is closed when the
// writer is released. For a multi-key span, it binary-searches the spans of each holder instead of visiting every
// latched key, because a single Commit may latch 100,000 keys.
func (l *latches) releasesLocked(spans []mvcc.Span, at uint64) (releases []chan struct{}) {
	add := func(writer *guard) {
		if writer.released == nil {
			writer.released = make(chan struct{})
		}
		if n := len(releases); n == 0 || releases[n-1] != writer.released {
			releases = append(releases, writer.released)
		}
	}
	for _, s := range spans {
		if !isPoint(s) {
			for _, writer := range l.mu.holders {
				if writer.timestamp.Load() <= at && writer.writesIn(s) {
					add(writer)
				}
			}
		} else if p, ok := l.findLocked(s.Start); ok && p.holder != nil {
			add(p.holder)
		}
		for _, writer := range l.mu.multiKey {
			if writer.held && writer.conflicts(s) {
				add(writer)
			}
		}
	}
	return releases
}

// findLocked returns the latch on a single key. The tree's argument escapes to the heap, so all searches share one.
func (l *latches) findLocked(key []byte) (p *point, ok bool) {
	l.mu.probe.key = key
	p, ok = l.mu.points.Get(&l.mu.probe)
	l.mu.probe.key = nil
	return p, ok
}

// blockedLocked reports whether a guard with these spans would have to wait.
func (l *latches) blockedLocked(spans []mvcc.Span) bool {
	for _, s := range spans {
		blocked := false
		l.mu.points.AscendRange(&point{key: s.Start}, &point{key: s.End}, func(p *point) bool {
			blocked = p.writer != nil || s.Write
			return !blocked
		})
		for _, o := range l.mu.multiKey {
			blocked = blocked || o.conflicts(s)
		}
		if blocked {
			return true
		}
	}
	return false
}

// enterLocked queues the guard after all guards that it conflicts with.
func (l *latches) enterLocked(g *guard) {
	if g.points = g.onePoint[:]; len(g.spans) != 1 {
		g.points = make([]*point, len(g.spans))
	}
	for i, s := range g.spans {
		if isPoint(s) {
			g.points[i] = l.enterPointLocked(g, s)
		} else {
			g.multiKey = true
			l.queueBehindPointsLocked(g, s)
		}
		for _, o := range l.mu.multiKey {
			if o.conflicts(s) {
				g.queueBehind(o)
			}
		}
	}
	if g.multiKey {
		l.mu.multiKey = append(l.mu.multiKey, g)
	}
}

// enterPointLocked queues g for the latch on the single key in s, and returns that latch.
func (l *latches) enterPointLocked(g *guard, s mvcc.Span) *point {
	p := &point{key: s.Start}
	if latched, ok := l.mu.points.Get(p); ok {
		p = latched
		g.queueBehind(p.writer)
	} else {
		l.mu.points.ReplaceOrInsert(p)
	}
	if !s.Write {
		if p.readers == nil {
			p.readers = make(map[*guard]struct{})
		}
		if p.writer != g {
			p.readers[g] = struct{}{}
		}
		return p
	}
	for r := range p.readers {
		g.queueBehind(r)
	}
	p.writer = g
	clear(p.readers)
	return p
}

// queueBehindPointsLocked makes g wait for the conflicting single-key latches inside the multi-key span s.
func (l *latches) queueBehindPointsLocked(g *guard, s mvcc.Span) {
	l.mu.points.AscendRange(&point{key: s.Start}, &point{key: s.End}, func(p *point) bool {
		g.queueBehind(p.writer)
		if s.Write {
			for r := range p.readers {
				g.queueBehind(r)
			}
		}
		return true
	})
}

// isPoint reports whether s covers exactly one key.
func isPoint(s mvcc.Span) bool {
	n := len(s.Start)
	return len(s.End) == n+1 && s.End[n] == 0 && bytes.Equal(s.Start, s.End[:n])
}

// conflicts reports whether one of the guard's multi-key spans overlaps s and at least one of the two is written.
func (g *guard) conflicts(s mvcc.Span) bool {
	for i, o := range g.spans {
		if g.points[i] == nil && (o.Write || s.Write) &&
			bytes.Compare(o.Start, s.End) < 0 && bytes.Compare(s.Start, o.End) < 0 {
			return true
		}
	}
	return false
}

// writesIn reports whether one of the guard's written spans begins in s.
func (g *guard) writesIn(s mvcc.Span) bool {
	i, _ := slices.BinarySearchFunc(g.spans[:g.writeSpans], s.Start,
		func(w mvcc.Span, start []byte) int { return bytes.Compare(w.Start, start) })
	return i < g.writeSpans && bytes.Compare(g.spans[i].Start, s.End) < 0
}

// queueBehind makes g wait for o, unless it already does. Checking the last element of o.dependents is enough, because
// g is the newest guard.
func (g *guard) queueBehind(o *guard) {
	if o == nil || o == g {
		return
	}
	if n := len(o.dependents); n > 0 && o.dependents[n-1] == g {
		return
	}
	g.blockers++
	o.dependents = append(o.dependents, g)
}

// holdLocked gives the guard its latches, and makes it the holder of the keys that it writes.
func (l *latches) holdLocked(g *guard) {
	g.held = true
	if g.writeSpans == 0 {
		return
	}
	for _, p := range g.points[:g.writeSpans] {
		if p != nil {
			p.holder = g
		}
	}
	g.holderIndex = len(l.mu.holders)
	l.mu.holders = append(l.mu.holders, g)
}

// unlatchLocked removes the latches that the guard holds, and wakes the callers of Wait.
func (l *latches) unlatchLocked(g *guard) {
	l.leavePointsLocked(g, 0)
	if g.multiKey {
		l.mu.multiKey = slices.DeleteFunc(l.mu.multiKey, func(o *guard) bool { return o == g })
	}
	if g.released != nil {
		close(g.released)
	}
	if g.writeSpans == 0 {
		return
	}
	n := len(l.mu.holders) - 1
	last := l.mu.holders[n]
	l.mu.holders[g.holderIndex], last.holderIndex = last, g.holderIndex
	l.mu.holders[n] = nil
	l.mu.holders = l.mu.holders[:n]
}

// releaseLocked releases the guards, and grants latches to the guards that no longer have blockers. An abandoned guard
// is released as soon as it is granted its latches.
func (l *latches) releaseLocked(guards []*guard) {
	for queue := slices.Clip(guards); len(queue) > 0; queue = queue[1:] {
		done := queue[0]
		l.unlatchLocked(done)
		for _, dep := range done.dependents {
			if dep.blockers--; dep.blockers > 0 {
				continue
			}
			l.endWaitLocked(dep)
			l.holdLocked(dep)
			if dep.abandoned {
				queue = append(queue, dep)
			} else {
				dep.onGranted()
			}
		}
		done.dependents = nil
	}
}

// leavePointsLocked removes the guard's single-key latches for g.spans[first:].
func (l *latches) leavePointsLocked(g *guard, first int) {
	for i, p := range g.points[first:] {
		if p == nil {
			continue
		}
		if g.spans[first+i].Write && p.writer == g {
			p.writer = nil
		}
		if p.holder == g {
			p.holder = nil
		}
		delete(p.readers, g)
		if p.writer == nil && len(p.readers) == 0 {
			l.mu.points.Delete(p)
		}
	}
}
