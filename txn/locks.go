package txn

import (
	"bytes"
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// lockPatience is how long a command waits for the end of a transaction before it checks whether the transaction's
// coordinator has failed. The time doubles with each check, up to lockPatienceMax: thousands of commands may wait.
const (
	lockPatience    = 50 * time.Millisecond
	lockPatienceMax = 400 * time.Millisecond
)

// locks tells waiting commands when an intent is gone.
type locks struct {
	sync.Mutex
	byKey map[string]*lock // only those with waiting commands
}

// lock is the intent on one key.
type lock struct {
	key   []byte
	gone  chan struct{} // closed when the intent is gone
	users int           // number of waiting commands
}

// enter registers a command that waits for the intent on key. The caller must call leave afterwards.
func (l *locks) enter(key []byte) *lock {
	l.Lock()
	defer l.Unlock()
	k := l.byKey[string(key)]
	if k == nil {
		k = &lock{key: key, gone: make(chan struct{})}
		l.byKey[string(key)] = k
	}
	k.users++
	return k
}

// leave ends a command's use of a lock, which may be nil.
func (l *locks) leave(k *lock) {
	if k == nil {
		return
	}
	l.Lock()
	defer l.Unlock()
	if k.users--; k.users == 0 && l.byKey[string(k.key)] == k {
		delete(l.byKey, string(k.key))
	}
}

// settled wakes the commands that wait for the intents which c has removed.
func (l *locks) settled(c *mvcc.Command) {
	l.Lock()
	defer l.Unlock()
	for _, s := range c.Spans {
		if k := l.byKey[string(s.Start)]; k != nil {
			close(k.gone)
			delete(l.byKey, string(s.Start))
		}
	}
}

// await waits until the intent that a command has met is gone, or until a timeout (see lockPatience). After a timeout
// it calls Config.Recover. In either case the caller retries the command. l is the lock that the previous call returned
// for this command, or nil. When the command meets an intent for the first time, await only registers the command and
// returns: the intent may have been removed before the registration, and then no wakeup would come.
func (c *command) await(ctx context.Context, l *lock, met *mvcc.LockedError) (*lock, error) {
	all := &c.e.locks
	if l == nil || !bytes.Equal(l.key, met.Key) {
		all.leave(l)
		return all.enter(met.Key), nil
	}
	fault.Reached("intent-waited-for")
	short, cancel := c.e.cfg.Wait.WithTimeout(ctx, min(lockPatience<<c.looks, lockPatienceMax))
	defer cancel()
	if c.e.cfg.Wait.Await(short, l.gone) == nil {
		all.leave(l)
		return nil, nil
	}
	if ctx.Err() != nil {
		return l, ctx.Err()
	}
	c.looks = min(c.looks+1, 10)
	c.e.cfg.Recover(ctx, c.Tenant, met)
	return l, nil
}
