package coordinator

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A tenant's finished transactions are batched for forgetDelay. A batch is full once its primary keys total
// forgetBytes.
const (
	forgetDelay = 500 * time.Millisecond
	forgetBytes = 64 << 10
)

// finishedTxn is a committed transaction that has no intents left.
type finishedTxn = internalpb.ForgetRequest_Transaction

// forgetBatch collects the finished transactions of one tenant. Coordinator.mu guards it.
type forgetBatch struct {
	list  []*finishedTxn
	bytes int // of the primary keys in list
}

// forgetLater arranges for the transaction's mark to record that no intents are left, which allows garbage collection
// to remove the mark (C3). No command waits for this update, so it can be delayed until many transactions share one log
// entry. If the update is lost, garbage collection finds the mark and starts the transaction's recovery.
func (s *settler) forgetLater(ctx context.Context) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.mu.finished[s.tenant]
	if b == nil || b.bytes >= forgetBytes {
		b = &forgetBatch{}
		c.mu.finished[s.tenant] = b
		sender := &settler{c: c, tenant: s.tenant} // using s would keep its request in memory
		ctx, cancel := c.detach(ctx)
		c.goroutines.Add(1)
		c.cfg.Wait.Go(func() {
			defer c.goroutines.Done()
			defer cancel()
			sender.forget(ctx, b)
		})
	}
	b.list = append(b.list, &finishedTxn{Primary: s.primary, Start: uint64(s.start)})
	b.bytes += len(s.primary)
}

// forget waits for forgetDelay or until Drain is called, and then sends a batch as one command for each range.
func (s *settler) forget(ctx context.Context, b *forgetBatch) {
	c := s.c
	delay, cancel := c.cfg.Wait.WithTimeout(ctx, forgetDelay)
	defer cancel()
	_ = c.cfg.Wait.Await(delay, c.draining)
	c.mu.Lock()
	if c.mu.finished[s.tenant] == b {
		delete(c.mu.finished, s.tenant)
	}
	c.mu.Unlock()
	ctx, cancel = c.cfg.Wait.WithTimeout(ctx, c.cfg.Deadline)
	defer cancel()
	key := func(f *finishedTxn) []byte { return keys.FromRouting(s.tenant, f.Primary) }
	_ = PerRangeParallel(ctx, c, b.list, key, func(part []*finishedTxn) error {
		_, err := s.send(ctx, mvcc.Request{Message: &internalpb.ForgetRequest{Transactions: part}})
		return err
	})
}
