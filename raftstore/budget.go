package raftstore

import (
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// budget bounds the memory for log entries that a store has received and not yet synced (S6). Leaders continue to
// send entries to a store with a hanging disk. Above the limit the store drops them before raft sees them. So it
// never acknowledges them, and the leaders send them again later. Messages without entries, such as votes and
// heartbeats, always pass.
type budget struct {
	max      int64
	waiting  atomic.Int64 // bytes of messages with entries in the inboxes
	unsynced atomic.Int64 // bytes of entries in the cores: the sum of their Effects.UnsyncedBytes
}

// take reserves room for a message with entries. It returns false if there is none. A message always fits into an empty
// budget.
func (b *budget) take(size int64) bool {
	held := b.waiting.Add(size) + b.unsynced.Load()
	if held > b.max && held > size {
		b.waiting.Add(-size)
		return false
	}
	return true
}

// held returns the number of bytes in use.
func (b *budget) held() int64 { return b.waiting.Load() + b.unsynced.Load() }

// Step passes messages from other stores to the cores. It drops messages that exceed the budget or meet a full inbox.
func (s *Store) Step(messages []*internalpb.RaftMessage) {
	for _, m := range messages {
		if m.Support != nil {
			s.ReceiveSupport(m)
			continue
		}
		w, size := s.workerOf(proto.RangeID(m.RangeId)), int64(0)
		if m.HasEntries {
			size = int64(len(m.Message))
			if !s.budget.take(size) {
				s.metrics.entriesDropped.Inc()
				continue
			}
		}
		step := func(c *replica.Core) {
			w.stepped += size
			c.Message(m)
		}
		if !w.box.put(s.cfg.InboxMax, step) {
			s.budget.waiting.Add(-size)
			s.metrics.messagesDropped.Inc()
		}
	}
}

// settle updates the budget after Ready. The messages that the core has processed no longer count as waiting, because
// their entries are now included in Effects.UnsyncedBytes.
func (w *worker) settle(e *replica.Effects) {
	now := int64(e.UnsyncedBytes)
	w.s.budget.unsynced.Add(now - w.unsynced)
	w.unsynced = now
	w.s.budget.waiting.Add(-w.stepped)
	w.stepped = 0
}
