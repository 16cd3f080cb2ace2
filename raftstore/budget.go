package raftstore

import (
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// budget bounds the memory for log entries that a store has received and not yet synced (S6). Such a bound is needed
// because leaders keep sending entries to a store whose disk hangs. Above the limit the store drops new entries before
// raft sees them. So it never acknowledges them, and the leaders send them again later. Messages without entries, such
// as votes and heartbeats, always pass.
type budget struct {
	max        int64        // the limit, in bytes
	inboxBytes atomic.Int64 // bytes of messages with entries in the inboxes
	unsynced   atomic.Int64 // bytes of entries in the cores: the sum of their Effects.UnsyncedBytes
}

// reserve reserves room for a message with entries. It returns false if the message would exceed the limit. If no bytes
// are in use, it accepts a message of any size, so that a message larger than the limit can still get through.
func (b *budget) reserve(size int64) bool {
	held := b.inboxBytes.Add(size) + b.unsynced.Load()
	if held > b.max && held > size {
		b.inboxBytes.Add(-size)
		return false
	}
	return true
}

// usedBytes returns the number of bytes in use.
func (b *budget) usedBytes() int64 { return b.inboxBytes.Load() + b.unsynced.Load() }

// Step passes messages from other stores to the cores. It drops a message if it would exceed the budget, or if the
// worker's inbox is full.
func (s *Store) Step(messages []*internalpb.RaftMessage) {
	for _, m := range messages {
		s.demands.hear(m)
		if m.Support != nil {
			s.ReceiveSupport(m)
			continue
		}
		s.metrics.messagesReceived.Inc()
		w, size := s.workerOf(proto.RangeID(m.RangeId)), int64(0)
		if m.HasEntries {
			size = int64(len(m.Message))
			if !s.budget.reserve(size) {
				s.metrics.entriesDropped.Inc()
				continue
			}
		}
		step := func(c *replica.Core) {
			w.steppedBytes += size
			c.Message(m)
		}
		if !w.box.put(s.cfg.InboxMax, step) {
			s.budget.inboxBytes.Add(-size)
			s.metrics.messagesDropped.Inc()
		}
	}
}

// updateBudget updates the budget after Ready. It subtracts the messages that the core has processed from inboxBytes,
// because Effects.UnsyncedBytes now counts their entries.
func (w *worker) updateBudget(e *replica.Effects) {
	unsynced := int64(e.UnsyncedBytes)
	w.s.budget.unsynced.Add(unsynced - w.unsyncedBytes)
	w.unsyncedBytes = unsynced
	w.s.budget.inboxBytes.Add(-w.steppedBytes)
	w.steppedBytes = 0
}
