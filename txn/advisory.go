package txn

import (
	"cmp"
	"container/list"
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// advisoryHold is the time after which an owner loses its lock.
	advisoryHold = time.Second
	// advisoryWait bounds the wait of one call. It is shorter than the timeout of one attempt in a router or a client,
	// which would mistake a longer wait for a failure of this node.
	advisoryWait = 250 * time.Millisecond
)

// advisory has the locks of KV.Lock. They only order the attempts of transactions: no promise about data depends on
// them (ADR 0032). There is no goroutine: each call releases the locks that have expired.
type advisory struct {
	wait       wait.Scheduler
	waitersMax int // for one key; further calls get a ThrottledError

	mu    sync.Mutex // guards the rest, and all locks
	byKey map[advisoryKey]*advisoryLock
	byAge list.List // of *advisoryLock, in the order in which their owners got them
}

// advisoryKey is the hash of a replicated key. A lock stays in memory after its call has returned, so it stores the
// small hash instead of the key.
type advisoryKey [sha256.Size]byte

// advisoryLock exists while it has an owner.
type advisoryLock struct {
	key     advisoryKey
	owner   string             // the id in LockRequest.Owner, a UUIDv7
	expired func() error       // returns an error once advisoryHold has passed
	stop    context.CancelFunc // frees the timer of expired
	place   *list.Element      // in advisory.byAge
	waiters []*advisoryWaiter  // oldest owner first: an id begins with its time
}

type advisoryWaiter struct {
	owner   string
	granted chan struct{} // closed when the owner gets the lock
}

// lock carries out a command of mvcc.KindLock.
func (c *command) lock(ctx context.Context) (*mvcc.Response, error) {
	r, a := c.Message.(*vipkvpb.LockRequest), &c.e.advisory
	key, owner := advisoryKey(sha256.Sum256(c.Spans[0].Start)), string(r.Owner.Id)
	if r.Release {
		a.release(key, owner)
		return &mvcc.Response{Message: &vipkvpb.LockResponse{}}, nil
	}
	w, err := a.enter(key, owner)
	if err != nil {
		return nil, err
	}
	if w != nil {
		short, cancel := a.wait.WithTimeout(ctx, advisoryWait)
		defer cancel()
		_ = a.wait.Await(short, w.granted) // leave reports whether the lock was granted
	}
	return &mvcc.Response{Message: &vipkvpb.LockResponse{Held: w == nil || a.leave(key, w)}}, nil
}

// enter returns nil if the owner has the lock now. Otherwise it adds a waiter, for which the caller must call leave.
func (a *advisory) enter(key advisoryKey, owner string) (*advisoryWaiter, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expireLocked()
	l := a.byKey[key]
	if l == nil {
		l = &advisoryLock{key: key}
		a.byKey[key] = l
		a.grantLocked(l, owner)
	}
	if l.owner == owner {
		return nil, nil
	}
	if len(l.waiters) >= a.waitersMax {
		return nil, rpcerr.Throttled("too many transactions wait for the key", advisoryWait)
	}
	w := &advisoryWaiter{owner, make(chan struct{})}
	at, _ := slices.BinarySearchFunc(l.waiters, owner,
		func(w *advisoryWaiter, owner string) int { return cmp.Compare(w.owner, owner) })
	l.waiters = slices.Insert(l.waiters, at, w)
	return w, nil
}

// leave ends a wait, and reports whether the waiter's owner has the lock.
func (a *advisory) leave(key advisoryKey, w *advisoryWaiter) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expireLocked()
	l := a.byKey[key]
	if l == nil {
		return false
	}
	if at := slices.Index(l.waiters, w); at >= 0 {
		l.waiters = slices.Delete(l.waiters, at, at+1)
	}
	return l.owner == w.owner
}

func (a *advisory) release(key advisoryKey, owner string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.byKey[key]; l != nil && l.owner == owner {
		a.passOnLocked(l)
	}
}

func (a *advisory) expireLocked() {
	for a.byAge.Len() > 0 {
		oldest := a.byAge.Front().Value.(*advisoryLock)
		if oldest.expired() == nil {
			return
		}
		a.passOnLocked(oldest)
	}
}

// passOnLocked gives a lock to the oldest waiting owner, or removes it if none waits.
func (a *advisory) passOnLocked(l *advisoryLock) {
	l.stop()
	a.byAge.Remove(l.place)
	if len(l.waiters) == 0 {
		delete(a.byKey, l.key)
		return
	}
	a.grantLocked(l, l.waiters[0].owner)
	for len(l.waiters) > 0 && l.waiters[0].owner == l.owner { // a call and its retries
		close(l.waiters[0].granted)
		l.waiters = l.waiters[1:]
	}
}

func (a *advisory) grantLocked(l *advisoryLock, owner string) {
	hold, stop := a.wait.WithTimeout(context.Background(), advisoryHold)
	l.owner, l.expired, l.stop, l.place = owner, hold.Err, stop, a.byAge.PushBack(l)
}
