package mvcc

import (
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// latchLockOnlyKeys returns the replicated keys that have a condition but no mutation in a prewrite. They get lock-only
// intents, so latchLockOnlyKeys turns their read latches into write latches. It does not set AddsData: the intents are
// small and temporary, and a range with a full disk must not refuse a transaction that only reads from that range.
func (c *Command) latchLockOnlyKeys() (lockOnly [][]byte) {
	latched := make(map[string]bool, len(c.Spans))
	for i, s := range c.Spans { // Command.initCommit puts the write latches first
		if !s.Write && !latched[string(s.Start)] {
			c.Spans[i].Write, lockOnly = true, append(lockOnly, s.Start)
			c.Price += len(s.Start) + versionOverhead
		}
		latched[string(s.Start)] = true
	}
	return lockOnly
}

// lockRead writes a lock-only intent on a key, which need not exist, and returns the intent's timestamp.
func (e *eval) lockRead(r *internalpb.PrewriteRequest, key []byte) (proto.Timestamp, error) {
	in, _, exists, err := e.ownIntent(key)
	if err != nil || exists {
		return in.written, err
	}
	if _, err := e.lookup(key, 0); err != nil { // fails on any intent of another transaction
		return 0, err
	}
	if in, err = e.newIntent(r, key); err != nil {
		return 0, err
	}
	in.lockOnly = true
	e.set(keys.Data(key), in.append(nil))
	return e.Now, nil
}
