package raftstore

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/raftstore/support"
)

// liveness holds the state of the heartbeats between this store and others (see package support). It does not belong to
// a worker, so that heartbeats never wait behind the work of ranges.
type liveness struct {
	view        atomic.Pointer[support.View] // the newest result of table.View; nil after Stop
	withdrawals atomic.Uint64                // how often this store has withdrawn its support

	mu    sync.Mutex // guards table; held while sending messages and views, to keep their order
	table *support.Table
}

// Lease reports whether this store has a lease on the range now, and returns the term of the lease.
func (s *Calls) Lease(id proto.RangeID) (term uint64, ok bool) {
	now := int64(s.cfg.Clock())
	st, ok := s.Status(id)
	v := s.liveness.view.Load()
	if !ok || v == nil || s.cfg.NoLeases || !st.Leased(v, now) {
		return 0, false
	}
	return st.Term, true
}

// Clock reads the monotonic clock that is used for leases.
func (s *Calls) Clock() time.Duration { return s.cfg.Clock() }

// AdvanceSupport sends the heartbeats that are due and ends the support that has run out.
func (s *Calls) AdvanceSupport() { s.changeSupport((*support.Table).Advance) }

// ReceiveSupport handles a store heartbeat or its answer, that is, a message with Support set.
func (s *Calls) ReceiveSupport(m *internalpb.RaftMessage) {
	s.changeSupport(func(t *support.Table, now int64) []*internalpb.RaftMessage {
		return t.Receive(now, m)
	})
}

// requestSupport begins the heartbeats to a store.
func (s *Calls) requestSupport(store proto.StoreID) {
	s.changeSupport(func(t *support.Table, now int64) []*internalpb.RaftMessage {
		return t.Request(now, store)
	})
}

// changeSupport applies change to the support table, publishes the table's new view, and then sends the messages that
// change returned. The order matters: a heartbeat can report that this store gets no answers, and its receiver then
// withdraws its support at once. So the leases that depend on that support must end before the heartbeat is sent.
func (s *Calls) changeSupport(change func(t *support.Table, now int64) []*internalpb.RaftMessage) {
	l := &s.liveness
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.view.Load()
	if before == nil {
		return
	}
	messages := change(l.table, int64(s.cfg.Clock()))
	v := l.table.View()
	l.view.Store(v)
	if v.Starting != before.Starting || !maps.Equal(v.Pairs, before.Pairs) {
		s.cfg.Broadcast(func(c *replica.Core) { c.SetSupport(v) })
		for store, p := range before.Pairs {
			if p.Given != 0 && p.Given != v.Pairs[store].Given {
				l.withdrawals.Add(1)
			}
		}
	}
	for _, m := range messages {
		s.cfg.Send(m)
	}
}

// stop ends all leases and heartbeats.
func (l *liveness) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.view.Store(nil)
}

// stuckTimeouts is the number of election timeouts without a tick after which a worker counts as stuck.
const stuckTimeouts = 2

// runSupport sends heartbeats until ctx ends. It sends none while a worker is stuck, for example in a read from a
// failing disk, so that the other stores withdraw their support and elect new leaders for this store's ranges.
func (s *Store) runSupport(ctx context.Context) {
	step := time.Duration(s.Calls.cfg.Support.Interval() / 4)
	limit := stuckTimeouts * time.Duration(s.cfg.Core.ElectionTicks) * s.cfg.TickInterval
	ticker := time.NewTicker(step)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		var longest int64 // the longest time since any worker's last tick, in nanoseconds
		for _, w := range s.workers {
			longest = max(longest, w.sinceTickNs.Add(int64(step)))
		}
		if longest <= int64(limit) {
			s.AdvanceSupport()
			continue
		}
		s.changeSupport(func(t *support.Table, now int64) []*internalpb.RaftMessage {
			// Discard the heartbeats, but still advance the table: the other workers must learn of failed stores.
			t.Advance(now)
			return nil
		})
	}
}
