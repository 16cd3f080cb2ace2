package coordinator

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// A transaction has one batch of prewrites in flight at a time. A batch is full when it has batchKeys keys or
	// reaches batchBytes bytes. A transaction with several batches is large.
	batchKeys  = 2048
	batchBytes = 1 << 20
	// A committed transaction has stalled if none of its intents has become a version for stallTime. Up to stalledMax
	// such transactions continue in the background after their calls have returned. Each holds up to 4 MiB of keys, for
	// which no tenant is charged. Transactions that are merely late (see mustAnswer) may fill half of these places.
	stallTime  = 250 * time.Millisecond
	stalledMax = 8
)

// makeBatches divides the indexes of t.locks into batches, in the order of the keys. sizes[i] is the approximate size
// in bytes of the intent for t.locks[i].
func (t *transaction) makeBatches(sizes []int) (batches [][]int) {
	keysMax, bytesMax := batchKeys, batchBytes
	if t.sliced = t.c.slices(t.tenant, len(t.locks), t.bytes); t.sliced {
		keysMax, bytesMax = keysPerSlice(len(t.locks)), sliceBytes
	}
	if fault.Buggify("small-batches") {
		keysMax = 1
	}
	all := indexes(len(t.locks))
	slices.SortFunc(all, func(a, b int) int { return bytes.Compare(t.locks[a], t.locks[b]) })
	for len(all) > 0 {
		n := 0
		for size := 0; n < min(len(all), keysMax) && size < bytesMax; n++ {
			size += sizes[all[n]] + len(t.primary)
		}
		slices.Sort(all[:n]) // locks[0] must be the first one of its prewrite
		batches, all = append(batches, all[:n]), all[n:]
	}
	return batches
}

func (t *transaction) large() bool { return len(t.batches) > 1 }

// prewriteBatches sends the prewrites, batch by batch. If inOrder is true, they are sent in key order. Otherwise the
// batch with the primary key is sent last, because reads can ignore the transaction's intents as long as the primary
// key has none (see Push).
func (t *transaction) prewriteBatches(ctx context.Context, inOrder bool) (err error) {
	key := func(i int) []byte { return t.locks[i] }
	send := func(part []int) error { return t.prewritePart(ctx, part, inOrder) }
	first := 0
	if !inOrder { // start after the batch with the primary key
		first = 1 + slices.IndexFunc(t.batches, func(batch []int) bool { return slices.Contains(batch, t.primaryAt) })
	}
	var pace pace
	for i := 0; i < len(t.batches) && err == nil; i++ {
		batch := t.batches[(first+i)%len(t.batches)]
		if t.answers.refusal != nil && batch[0] != 0 {
			// A range has refused the request, so skip this batch. The batch with locks[0] is still sent, to
			// find out whether an earlier attempt has committed.
			continue
		}
		if t.large() {
			if err := t.checkPace(ctx, i, &pace); err != nil {
				return err
			}
			t.sent = append(t.sent, batch)
		}
		if inOrder {
			err = PerRange(ctx, t.c.cfg.Ranges, batch, key, send)
		} else if (t.members != nil || len(t.conversations) > 0) && i == len(t.batches)-1 {
			err = t.prewriteHeadLast(ctx, batch)
		} else {
			err = PerRangeParallel(ctx, t.c, batch, key, send)
		}
	}
	return err
}

// sentOthers returns those of t.others that may have got an intent.
func (t *transaction) sentOthers() (others [][]byte) {
	if !t.large() {
		return t.others
	}
	for _, i := range slices.Concat(t.sent...) {
		if i != t.primaryAt {
			others = append(others, keys.Routing(t.locks[i]))
		}
	}
	return others
}

// commitLarge turns the other intents of a large transaction into versions, after the commit of its primary key. It
// waits for this work to finish, so that a caller cannot write intents faster than they are settled. If the work stalls
// (see stallTime), commitLarge returns and leaves it running in the background, because the caller must learn of the
// commit even if a range has become unavailable. It also tries that if slices would outlast the call's deadline.
func (t *transaction) commitLarge(call context.Context, commit proto.Timestamp) {
	c, s, others := t.c, t.settler, t.others // the goroutine must not keep t and its values in memory
	ctx, cancel := c.detach(call)
	done := make(chan struct{})
	var ended, stalled bool // guarded by c.mu
	c.goroutines.Add(1)
	c.cfg.Wait.Go(func() {
		defer c.goroutines.Done()
		defer close(done)
		defer cancel()
		s.commitOthers(ctx, commit, others)
		c.mu.Lock()
		defer c.mu.Unlock()
		if ended = true; stalled {
			c.mu.stalled--
		}
	})
	mayReturn := func(isStuck bool) bool {
		late := t.mustAnswer(call)
		c.mu.Lock()
		defer c.mu.Unlock()
		if !ended && (isStuck && c.mu.stalled < stalledMax || late && c.mu.stalled < stalledMax/2) {
			c.mu.stalled++
			stalled = true
		}
		return ended || stalled
	}
	for isStuck := false; !mayReturn(isStuck); {
		before := s.progress.committed.Load()
		pause, stop := c.cfg.Wait.WithTimeout(context.WithoutCancel(ctx), stallTime)
		_ = c.cfg.Wait.Await(pause, done) // mayReturn checks for completion, under c.mu
		stop()
		isStuck = s.progress.committed.Load() == before
	}
}

// Push reports whether the transaction that wrote an intent is certain not to commit at or below the given timestamp,
// which must come from the oracle. This holds if the primary key had no intent yet at that timestamp, because a
// transaction never commits below any of its intents (C1). Push writes nothing.
func (c *Coordinator) Push(
	ctx context.Context, tenant proto.TenantID, locked *mvcc.LockedError, at proto.Timestamp,
) bool {
	s := &settler{c: c, tenant: tenant}
	resp, err := s.send(ctx, mvcc.Request{Message: &internalpb.PushRequest{
		Primary: locked.Primary, Start: uint64(locked.Start), At: uint64(at)}})
	return err == nil && mvcc.AnswerOf[*internalpb.PushResponse](resp).GetPushed()
}
