package txn

import (
	"sync"

	gproto "google.golang.org/protobuf/proto"
)

// attempts holds the unanswered writes of a lane that have a request id. If a caller times out and sends the same
// request again, the retry joins the write in flight instead of queueing again behind all others.
type attempts struct {
	sync.Mutex
	byID map[string]*write
	left int // bytes (mvcc.Command.Price) of the writes without a caller
}

// addCaller registers a caller of w. If an earlier attempt of the same request is in flight, addCaller returns that
// write, with one caller more; else it returns w.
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
		l.attempts.left -= earlier.bytes
	}
	earlier.callers++
	l.attempts.Unlock()
	if gproto.Equal(earlier.c.Written, w.c.Written) {
		return earlier
	}
	// Another request with the same id is in flight. The evaluation of w refuses it, since w runs later.
	l.leave(earlier)
	w.id, w.callers = "", 1
	return w
}

// leave removes a caller that no longer waits for the outcome. A write without callers keeps its place for a retry, if
// it has a request id and the lane's writes without callers total at most groupBytesMax (a single one may be larger).
// Otherwise leave drops the write, if no group has taken it yet: dropped is true and the write is not carried out.
func (l *lane) leave(w *write) (dropped bool) {
	l.attempts.Lock()
	defer l.attempts.Unlock()
	if w.callers--; w.callers > 0 || w.ended {
		return false
	}
	fits := l.attempts.left == 0 || l.attempts.left+w.bytes <= groupBytesMax
	if w.id != "" && fits || !w.state.CompareAndSwap(writeWaiting, writeLeft) {
		l.attempts.left += w.bytes
		return false
	}
	delete(l.attempts.byID, w.id)
	return true
}

// answer reports the outcomes of writes to their callers. err is the error of their whole group. It replaces every
// response that rests on the state that the group read or wrote. Later attempts run as new writes and find the versions
// that the answered writes stored.
func (l *lane) answer(err error, writes ...*write) {
	l.attempts.Lock()
	defer l.attempts.Unlock()
	for _, w := range writes {
		if err != nil && isAnswer(w.err) {
			w.resp, w.err = nil, err
		}
		if w.callers == 0 {
			l.attempts.left -= w.bytes
		}
		delete(l.attempts.byID, w.id)
		w.ended = true
		close(w.done)
	}
}
