package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/phase"
	"github.com/vipkv/vipkv/proto/reqid"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// intentWaitMin is how long a command at the front of a queue waits for an intent before it calls Config.Recover and
// tries again. The new attempt also notices if the range has split or has another leader. The wait doubles after each
// timeout, up to intentWaitMax. Commands further back always wait for intentWaitMax, because there may be thousands of
// them.
const (
	intentWaitMin = 50 * time.Millisecond
	intentWaitMax = 400 * time.Millisecond
)

// prewriteJoinTime is the longest time that a write waits for woken prewrites to join its group (wakePrewrites).
const prewriteJoinTime = time.Millisecond

// intentQueues holds a queue for each locked key, with the commands that wait for the key's intent to be removed (I10).
// The queues only decide which command runs next: the intents themselves protect the data.
type intentQueues struct {
	sync.Mutex
	byKey map[string]queue // by replicated key; no queue is empty
}

// queue lists the commands that wait for one key, by waiter.issuedMs and then in order of arrival.
type queue []*waiter

// waiter is a command that has met an intent.
type waiter struct {
	// issuedMs is the time in the request id. Queues are sorted by it, so a request that is sent again gets its old
	// place. It is 0 for reads and other commands without an id.
	issuedMs   int64
	txnStart   proto.Timestamp // start timestamp of a prewrite's transaction; 0 for other commands
	prewritten bool            // the prewrite has locked its keys; leave must not wake the queue
	isWrite    bool            // the command is a write
	lastPushed proto.Timestamp // start timestamp of the last transaction passed to Config.Push
	wake       chan struct{}   // signalled when the command should try again
	// keys lists the keys for which the command is queued, in ascending order. The command is currently blocked on the
	// last of them.
	keys []string
	// timer limits the wait for the transaction whose start timestamp is blockerStart. It is not reset if the command
	// wakes up and meets the same transaction again. Otherwise frequent wake-ups could postpone the timeout, and with
	// it the transaction's recovery, indefinitely.
	timer        context.Context
	stopTimer    context.CancelFunc
	blockerStart proto.Timestamp
}

func newWaiter(c *mvcc.Command) *waiter {
	prewrite, _ := c.Message.(*internalpb.PrewriteRequest)
	return &waiter{issuedMs: issuedMs(c), txnStart: proto.Timestamp(prewrite.GetStart()), isWrite: c.Kind == mvcc.KindWrite,
		wake: make(chan struct{}, 1), stopTimer: func() {}}
}

// issuedMs returns the time in the id of the command's request, or 0 if there is none.
func issuedMs(c *mvcc.Command) int64 {
	if r, ok := c.Message.(*internalpb.PrewriteRequest); ok {
		return r.IssuedMs
	}
	if c.RequestID != nil && *c.RequestID != nil {
		return reqid.ID((*c.RequestID).Id).Millis()
	}
	return 0
}

func (w *waiter) isPrewrite() bool { return w.txnStart != 0 }

// front returns the commands that may run once the key is unlocked. If the first command is a prewrite, it runs alone.
// Otherwise all commands before the first prewrite run: they write no intents, so they do not block each other and can
// share a log entry.
func (q queue) front() queue {
	if n := slices.IndexFunc(q, (*waiter).isPrewrite); n >= 0 {
		return q[:max(n, 1)]
	}
	return q
}

func (q queue) wakeFront() {
	for _, w := range q.front() {
		wait.Signal(w.wake)
	}
}

// MayLock implements mvcc.Queues.
func (l *intentQueues) MayLock(key []byte, start proto.Timestamp) bool {
	l.Lock()
	defer l.Unlock()
	q := l.byKey[string(key)]
	return len(q) == 0 || q[0].txnStart == start
}

// enter adds w to the queue for key, unless it is already queued, and reports whether w is at the front. The caller
// must eventually call leave.
//
// A write stays in the queues of smaller keys, because otherwise it might never find several contended keys free at the
// same time. It leaves the queues of greater keys, so that waits cannot form a cycle. A read leaves all other queues.
func (l *intentQueues) enter(w *waiter, key string) (front bool) {
	l.Lock()
	defer l.Unlock()
	keep, queued := slices.BinarySearch(w.keys, key)
	if queued {
		l.leaveLocked(w, keep+1)
		return slices.Contains(l.byKey[key].front(), w)
	}
	if !w.isWrite {
		keep = 0
	}
	l.leaveLocked(w, keep)
	q := l.byKey[key]
	at := sort.Search(len(q), func(i int) bool { return q[i].issuedMs > w.issuedMs })
	q = slices.Insert(q, at, w)
	l.byKey[key], w.keys = q, append(w.keys, key)
	if front = at < len(q.front()); front {
		wait.Signal(w.wake) // the intent may have been removed since the command met it
	}
	return front
}

// leave removes w from all queues.
func (l *intentQueues) leave(w *waiter) {
	l.Lock()
	defer l.Unlock()
	l.leaveLocked(w, 0)
}

// leaveLocked removes w from the queues of w.keys[keep:], and wakes the commands that reach the front as a result.
func (l *intentQueues) leaveLocked(w *waiter, keep int) {
	for _, key := range w.keys[keep:] {
		q := l.byKey[key]
		at := slices.Index(q, w)
		if q = slices.Delete(q, at, at+1); len(q) == 0 {
			delete(l.byKey, key)
			continue
		}
		l.byKey[key] = q
		// If w has written its intents, the key is locked again, and no command needs to wake up. Otherwise the front
		// (queue.front) gains a command only if both of these hold:
		//   - w is a prewrite, or a prewrite is now first.
		//   - The command that moved into w's place, q[at], is now part of the front.
		if !w.prewritten && (w.isPrewrite() || q[0].isPrewrite()) && at < len(q.front()) {
			q.wakeFront()
		}
	}
	w.keys = w.keys[:keep]
}

// waiterKind selects the commands that wakeNext wakes.
type waiterKind bool

const (
	onlyPrewrites   waiterKind = true
	exceptPrewrites waiterKind = false
)

// wakeNext wakes the commands of the given kind at the front of the queues for c's keys, and reports whether there were
// any. c is a command that removes intents.
func (l *intentQueues) wakeNext(c *mvcc.Command, kind waiterKind) (woken bool) {
	l.Lock()
	defer l.Unlock()
	for _, s := range c.Spans {
		if q := l.byKey[string(s.Start)]; len(q) > 0 && waiterKind(q[0].isPrewrite()) == kind {
			q.wakeFront()
			woken = true
		}
	}
	return woken
}

// wakePrewrites wakes the prewrites that are first in the queues for w's keys. w must be a write that removes intents
// and has already entered its lane. wakePrewrites then waits up to prewriteJoinTime, so that the prewrites can enter
// the lane too. They queue for w's latches, and therefore join w's group. As a result, a single log entry passes a
// contended key from one transaction to the next.
func (c *command) wakePrewrites(ctx context.Context, w *write) {
	if c.e.intentQueues.wakeNext(c.Command, onlyPrewrites) {
		ctx, cancel := c.e.cfg.Wait.WithTimeout(ctx, prewriteJoinTime)
		defer cancel()
		_ = c.e.cfg.Wait.Await(ctx, w.done) // a woken prewrite normally starts the group meanwhile
	}
}

// waitAndRetry is called after the command has met an intent. It waits for the locked key and executes the command
// again, until an attempt meets no intent. Whenever a wait for an intent times out, it calls Config.Recover.
func (c *command) waitAndRetry(
	ctx context.Context, locked *mvcc.LockedError,
) (_ *mvcc.Response, err error) {
	w := newWaiter(c.Command)
	defer c.e.intentQueues.leave(w)
	defer func() { w.stopTimer() }()
	isGet := c.Cache == mvcc.CachePlain
	for {
		// See command.intentCutoff. A Get needs it only to push a large transaction.
		if c.Kind == mvcc.KindLatest && (!isGet || locked.Large) && c.intentCutoff == 0 {
			if c.intentCutoff, err = c.timestamps(ctx, 1); err != nil {
				return nil, err
			}
		}
		if !c.push(ctx, w, locked) {
			if err := c.awaitIntent(ctx, w, locked); err != nil {
				return nil, err
			}
		}
		if resp, err := c.execute(ctx); !errors.As(err, &locked) {
			w.prewritten = mvcc.AnswerOf[*internalpb.PrewriteResponse](resp).GetWritten() != 0
			return resp, err
		}
	}
}

// push reports whether a read may ignore the intents of a large transaction, because the transaction can only commit
// after the read's timestamp. push returns false without calling Config.Push if its previous call was about the same
// transaction.
func (c *command) push(ctx context.Context, w *waiter, locked *mvcc.LockedError) bool {
	if w.isWrite || !locked.Large || w.lastPushed == locked.Start || c.e.cfg.Push == nil {
		return false
	}
	w.lastPushed = locked.Start
	c.e.intentQueues.leave(w) // do not block the queue during the call to another range
	if !c.e.cfg.Push(ctx, c.Tenant, locked, cmp.Or(c.readTS, c.intentCutoff)) {
		return false
	}
	fault.Reached("transaction-pushed")
	c.pushed = append(c.pushed, locked.Start)
	c.e.cfg.Recover(ctx, c.Tenant, locked) // its coordinator may have failed
	return true
}

// awaitIntent waits in the queue for a key until it is the command's turn, or until a timeout (see intentWaitMin).
func (c *command) awaitIntent(ctx context.Context, w *waiter, locked *mvcc.LockedError) error {
	fault.Reached("intent-waited-for")
	defer c.times.Stop(phase.Latch, c.times.Start())
	timeout := intentWaitMax
	if c.e.intentQueues.enter(w, string(locked.Key)) {
		timeout = min(intentWaitMin<<c.waitTimeouts, timeout)
	}
	if w.timer == nil || w.blockerStart != locked.Start {
		// A failed coordinator may leave many transactions behind. So after its first timeout, the command calls
		// Recover as soon as it meets another transaction. That is safe, because Recover does nothing before the
		// transaction's time limit.
		if c.waitTimeouts > 0 && locked.Start != 0 && w.blockerStart != locked.Start {
			c.e.cfg.Recover(ctx, c.Tenant, locked)
		}
		w.stopTimer()
		w.timer, w.stopTimer = c.e.cfg.Wait.WithTimeout(ctx, timeout)
		w.blockerStart = locked.Start
	}
	if c.e.cfg.Wait.Await(w.timer, w.wake) == nil && w.timer.Err() == nil {
		return nil
	}
	w.timer = nil
	// Start recovery even if the wait ended because ctx is done. If every caller had a deadline shorter than
	// intentWaitMin, the transaction would otherwise never be recovered.
	if locked.Start != 0 { // 0: there is no intent, only another command ahead in the queue
		c.waitTimeouts = min(c.waitTimeouts+1, 10) // capped, as it is used as a shift count
		c.e.cfg.Recover(ctx, c.Tenant, locked)
	}
	return ctx.Err()
}
