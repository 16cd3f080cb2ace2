package txn

import (
	"sync"

	gproto "google.golang.org/protobuf/proto"
)

// attempts holds the unanswered writes of a lane that have a request id. If a caller times out and sends the same
// request again, the retry joins the write in flight instead of queueing again behind all others.
type attempts struct {
	sync.Mutex
	byID          map[string]*write
	orphanedBytes int // total write.bytes of the writes whose callers have all left
}

// addCaller registers a caller of w. If an earlier attempt of the same request is in flight, addCaller adds the caller
// to the earlier write and returns that write. Otherwise it returns w.
func (l *lane) addCaller(w *write) *write {
	l.attempts.Lock()
	earlier := l.attempts.byID[w.id]
	if earlier == nil {
		w.callers = 1
		if w.id != "" {
			l.attempts.byID[w.id] = w
		}
		l.attempts.Unlock()
		return w
	}
	if earlier.callers == 0 {
		l.attempts.orphanedBytes -= earlier.bytes
	}
	earlier.callers++
	l.attempts.Unlock()
	if gproto.Equal(earlier.c.Written, w.c.Written) {
		return earlier
	}
	// A different request is in flight under the same id. Queue w separately, and leave it to evaluation to reject the
	// reused id.
	l.leave(earlier)
	w.id, w.callers = "", 1
	return w
}

// leave unregisters a caller that has stopped waiting for w, and reports whether w was dropped. A dropped write is
// never executed.
//
// When its last caller leaves, a write with a request id stays queued so that a retry can join it. A lane keeps up to
// groupBytesMax of such writes, or a single write of any size. Any other write without callers is dropped, unless a
// group has already started to evaluate it.
func (l *lane) leave(w *write) (dropped bool) {
	l.attempts.Lock()
	defer l.attempts.Unlock()
	if w.callers--; w.callers > 0 || w.answered {
		return false
	}
	fits := l.attempts.orphanedBytes == 0 || l.attempts.orphanedBytes+w.bytes <= groupBytesMax
	keepForRetry := w.id != "" && fits
	if keepForRetry || !w.state.CompareAndSwap(writeWaiting, writeDropped) {
		l.attempts.orphanedBytes += w.bytes
		return false
	}
	delete(l.attempts.byID, w.id)
	return true
}

// answer delivers the outcomes of writes to their callers. err is non-nil if their group failed, or if latches.Enter
// refused the write. Each write then fails with err, because its result may be based on stale state (I4). The exception
// is a write whose own error already makes a node run it again: it keeps that error (revealsState).
//
// A retry that arrives after answer runs as a new write, and is recognised as a duplicate by the stored request id.
func (l *lane) answer(err error, writes ...*write) {
	l.attempts.Lock()
	defer l.attempts.Unlock()
	for _, w := range writes {
		if err != nil && revealsState(w.err) {
			w.resp, w.err = nil, err
		}
		if w.callers == 0 {
			l.attempts.orphanedBytes -= w.bytes
		}
		delete(l.attempts.byID, w.id)
		w.answered = true
		close(w.done)
	}
}
