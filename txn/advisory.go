package txn

import (
	"cmp"
	"container/list"
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// advisoryTTL is the time after which an owner loses its lock.
	advisoryTTL = time.Second
	// advisoryWait is how long one call of KV.Lock normally waits for the lock. It is shorter than the timeout of one
	// attempt in a router or a client. They would mistake a longer wait for a failure of this node.
	advisoryWait = 250 * time.Millisecond
	// advisoryWaitLong replaces advisoryWait for a call with at least advisoryLongQueue waiters ahead of it. A caller
	// whose wait times out calls again, and frequent calls from a long queue would take processor time from the lock's
	// owner. The longer wait does not delay the release of an expired lock, because the calls at the front notice the
	// expiry.
	advisoryWaitLong  = 750 * time.Millisecond
	advisoryLongQueue = 4
	// advisoryWaitShort replaces advisoryWait if the caller already holds other locks. The gateway (the node that
	// received the client's call) checks for a deadlock whenever the call returns, so a short wait finds deadlocks
	// sooner.
	advisoryWaitShort = 50 * time.Millisecond
	// waitKeyBytesMax limits the total size of the keys that one tenant stores in advisoryLock.waitsFor for deadlock
	// detection. Waits beyond the limit are not recorded, so a deadlock that involves them lasts until a lock expires.
	waitKeyBytesMax = 1 << 20
)

// advisory is the table of locks taken with KV.Lock. These locks only reduce conflicts by letting transactions take
// turns; correctness never depends on them (ADR 0027). Expired locks are released by later calls, not by a background
// goroutine.
type advisory struct {
	wait       wait.Scheduler
	waitersMax int // waiters allowed per key; further calls get a ThrottledError

	mu           sync.Mutex // guards the fields below and every advisoryLock
	byKey        map[advisoryKey]*advisoryLock
	byAge        list.List              // of *advisoryLock, oldest grant first
	waitKeyBytes map[proto.TenantID]int // bytes of the keys in advisoryLock.waitsFor
}

// advisoryKey is the hash of a replicated key. A lock stays in memory after its call has returned, so it stores the
// small hash instead of the key.
type advisoryKey [sha256.Size]byte

// advisoryLock is a lock that is currently held. Free locks are not stored.
type advisoryLock struct {
	key       advisoryKey
	owner     string             // the id in LockRequest.Owner, a UUIDv7
	expiryErr func() error       // returns an error once advisoryTTL has passed
	stop      context.CancelFunc // frees the timer behind expiryErr
	element   *list.Element      // in advisory.byAge
	waiters   []*advisoryWaiter  // sorted by owner; UUIDv7 ids sort oldest first
	waitsFor  *vipkvpb.LockWait  // the owner's latest wait for another lock, or nil
	tenant    proto.TenantID     // the owner's tenant; valid while waitsFor is set
}

type advisoryWaiter struct {
	owner   string
	ahead   int           // number of waiters before this one when it arrived
	granted chan struct{} // closed when the owner gets the lock
}

// executeInMemory carries out a command that touches only memory (mvcc.KindInMemory): an advisory lock, a deadlock
// query, a turn or a heartbeat.
func (c *command) executeInMemory(ctx context.Context) (*mvcc.Response, error) {
	key := advisoryKey(sha256.Sum256(c.Spans[0].Start))
	switch r := c.Message.(type) {
	case *internalpb.LockOwnerRequest:
		w := c.e.advisory.ownerWait(c.Tenant, key, r.Note)
		return &mvcc.Response{Message: &internalpb.LockOwnerResponse{Wait: w}}, nil
	case *internalpb.TurnRequest:
		return c.executeTurn(ctx, r)
	case *internalpb.KeepAliveRequest:
		return &mvcc.Response{Message: c.e.heartbeats.keepAlive(r)}, nil
	default:
		return c.e.advisory.lock(ctx, key, r.(*vipkvpb.LockRequest))
	}
}

// lock carries out a call of KV.Lock.
func (a *advisory) lock(
	ctx context.Context, key advisoryKey, r *vipkvpb.LockRequest,
) (*mvcc.Response, error) {
	owner := string(r.Owner.Id)
	if r.Release {
		a.release(key, owner)
		return &mvcc.Response{Message: &vipkvpb.LockResponse{}}, nil
	}
	waiter, err := a.enter(key, owner)
	if err != nil {
		return nil, err
	}
	if waiter != nil {
		timeout := advisoryWait
		if len(r.Holds) > 0 {
			timeout = advisoryWaitShort
		} else if waiter.ahead >= advisoryLongQueue {
			timeout = advisoryWaitLong
		}
		waitCtx, cancel := a.wait.WithTimeout(ctx, timeout)
		defer cancel()
		_ = a.wait.Await(waitCtx, waiter.granted) // a.leave reports whether the lock was granted
	}
	held := waiter == nil || a.leave(key, waiter)
	return &mvcc.Response{Message: &vipkvpb.LockResponse{Held: held}}, nil
}

// enter grants the lock to owner if it is free. It returns nil if owner now holds the lock. Otherwise it adds and
// returns a waiter, for which the caller must call leave.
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
	at, _ := slices.BinarySearchFunc(l.waiters, owner,
		func(w *advisoryWaiter, owner string) int { return cmp.Compare(w.owner, owner) })
	w := &advisoryWaiter{owner, at, make(chan struct{})}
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

// ownerWait returns the lock that the owner of key was last known to be waiting for, or nil. The gateway follows these
// waits to detect deadlocks.
//
// The parameter reported, if not nil, describes a transaction that is waiting for another lock. If that transaction is
// the owner of key, ownerWait first stores reported as the owner's latest wait.
func (a *advisory) ownerWait(
	tenant proto.TenantID, key advisoryKey, reported *vipkvpb.LockWait,
) *vipkvpb.LockWait {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expireLocked()
	l := a.byKey[key]
	if l == nil {
		return nil
	}
	if l.owner == string(reported.GetOwner()) {
		a.clearWaitLocked(l)
		if n := a.waitKeyBytes[tenant] + len(reported.Key); n <= waitKeyBytesMax {
			l.waitsFor, l.tenant, a.waitKeyBytes[tenant] = reported, tenant, n
		}
	}
	return l.waitsFor
}

func (a *advisory) clearWaitLocked(l *advisoryLock) {
	if l.waitsFor == nil {
		return
	}
	if a.waitKeyBytes[l.tenant] -= len(l.waitsFor.Key); a.waitKeyBytes[l.tenant] == 0 {
		delete(a.waitKeyBytes, l.tenant)
	}
	l.waitsFor = nil
}

// expireLocked releases all locks that have been held for advisoryTTL.
func (a *advisory) expireLocked() {
	for a.byAge.Len() > 0 {
		oldest := a.byAge.Front().Value.(*advisoryLock)
		if oldest.expiryErr() == nil {
			return
		}
		a.passOnLocked(oldest)
	}
}

// passOnLocked gives a lock to the oldest waiting owner, or removes it if none waits.
func (a *advisory) passOnLocked(l *advisoryLock) {
	l.stop()
	a.clearWaitLocked(l)
	a.byAge.Remove(l.element)
	if len(l.waiters) == 0 {
		delete(a.byKey, l.key)
		return
	}
	a.grantLocked(l, l.waiters[0].owner)
	for len(l.waiters) > 0 && l.waiters[0].owner == l.owner { // an owner may have several calls
		close(l.waiters[0].granted)
		l.waiters = l.waiters[1:]
	}
}

func (a *advisory) grantLocked(l *advisoryLock, owner string) {
	ttl, stop := a.wait.WithTimeout(context.Background(), advisoryTTL)
	l.owner, l.expiryErr, l.stop, l.element = owner, ttl.Err, stop, a.byAge.PushBack(l)
}
