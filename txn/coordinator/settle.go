package coordinator

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// settler commits or aborts the intents of one transaction. Both the transaction's own coordinator and Recover use it.
type settler struct {
	c        *Coordinator
	tenant   proto.TenantID
	start    proto.Timestamp // start timestamp, which identifies the transaction
	primary  []byte          // primary key, without the tenant prefix (keys.Routing)
	bytes    int             // approximate size of all keys and values; 0 exactly in recovery, which ranges rely on (C9)
	progress *progress       // nil, except in the coordinator of a large transaction
}

// send sends a request of the transaction's tenant to the range that holds its keys.
func (s *settler) send(
	ctx context.Context, req mvcc.Request,
) (*mvcc.Response, error) {
	req.Tenant = s.tenant
	cmd, err := mvcc.Parse(req)
	if err != nil {
		return nil, err
	}
	if fault.Buggify("command-again") {
		s.sendCopies(ctx, *cmd)
	}
	return s.c.cfg.Ranges.Send(ctx, cmd)
}

// sendCopies is fault injection that tests C5. It sends one copy of a command now and another after a random delay, and
// ignores the responses.
func (s *settler) sendCopies(ctx context.Context, cmd mvcc.Command) {
	cfg, late := &s.c.cfg, cmd
	cfg.Wait.Go(func() {
		ctx, cancel := s.c.detach(ctx)
		defer cancel()
		_ = cfg.Wait.Sleep(ctx, cfg.Jitter(cfg.Deadline>>cfg.Jitter(12))) // most delays are short
		_, _ = cfg.Ranges.Send(ctx, &late)
	})
	_, _ = cfg.Ranges.Send(ctx, &cmd)
}

// settle sends r.Step (check, commit or abort) to all ranges that hold r.Keys, and merges their responses.
// Each range gets one batch of keys at a time. A range that fails does not hold up the others.
func (s *settler) settle(
	ctx context.Context, r *internalpb.SettleRequest,
) (*internalpb.SettleResponse, error) {
	var mu sync.Mutex
	merged := &internalpb.SettleResponse{}
	key := func(k []byte) []byte { return keys.FromRouting(s.tenant, k) }
	send := func(part [][]byte) error {
		for slice := keysPerSlice(len(part)); len(part) > 0; {
			batch := part[:min(len(part), batchKeys)]
			if s.c.slices(s.tenant, len(batch), 0) {
				batch = batch[:min(len(batch), slice)]
			}
			resp, err := s.send(ctx, mvcc.Request{Message: &internalpb.SettleRequest{
				Step: r.Step, Start: uint64(s.start), Version: r.Version,
				Keys: batch, Primary: r.Primary, Bytes: uint64(s.bytes),
			}})
			if err != nil {
				return err
			}
			got := mvcc.AnswerOf[*internalpb.SettleResponse](resp)
			done := len(batch) - int(got.GetLeft())
			part = part[done:]
			if s.progress != nil && r.Step == internalpb.SettleRequest_STEP_COMMIT && !got.GetAborted() {
				s.progress.committed.Add(uint32(done))
			}
			mu.Lock()
			merged.Committed = max(merged.Committed, got.GetCommitted())
			merged.Written = max(merged.Written, got.GetWritten())
			merged.Aborted = merged.Aborted || got.GetAborted()
			merged.OneRound = merged.OneRound || got.GetOneRound()
			merged.Others = append(merged.Others, got.GetOthers()...)
			mu.Unlock()
		}
		return nil
	}
	sorted := slices.SortedFunc(slices.Values(r.Keys), bytes.Compare)
	return merged, PerRangeParallel(ctx, s.c, sorted, key, send)
}

// settlePrimary sends a step to the range of the primary key, which decides the outcome. commit is the commit
// timestamp, or 0.
func (s *settler) settlePrimary(
	ctx context.Context, step internalpb.SettleRequest_Step, commit proto.Timestamp,
) (*internalpb.SettleResponse, error) {
	return s.settle(ctx, &internalpb.SettleRequest{
		Step: step, Version: uint64(commit), Keys: [][]byte{s.primary}, Primary: true})
}

// settleOthers is like settlePrimary, for keys other than the primary key.
func (s *settler) settleOthers(
	ctx context.Context, step internalpb.SettleRequest_Step, commit proto.Timestamp,
	others [][]byte,
) (*internalpb.SettleResponse, error) {
	r := &internalpb.SettleRequest{Step: step, Version: uint64(commit), Keys: others}
	return s.settle(ctx, r)
}

// commitOthers turns all other intents into versions after the primary key is committed. If it fails, the remaining
// intents are recovered when commands meet them.
func (s *settler) commitOthers(ctx context.Context, commit proto.Timestamp, others [][]byte) {
	_, err := s.settleOthers(ctx, internalpb.SettleRequest_STEP_COMMIT, commit, others)
	if err == nil {
		s.forgetLater(ctx)
	}
}

// transactionID identifies a transaction of any tenant.
type transactionID struct {
	tenant proto.TenantID
	start  proto.Timestamp
}

// Recover is called when a command has met an intent. It commits or aborts the intent's transaction if that
// transaction's time limit has passed, or as soon as it does if it is near. The recovery runs in the background, because
// the command may give up before it is done. The Coordinator runs at most one recovery of a transaction at a time.
func (c *Coordinator) Recover(
	ctx context.Context, tenant proto.TenantID, locked *mvcc.LockedError,
) {
	id := transactionID{tenant, locked.Start}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.stopped || c.mu.recovering[id] {
		return
	}
	c.mu.recovering[id] = true
	c.goroutines.Add(1)
	ctx, cancel := c.detach(ctx)
	c.cfg.Wait.Go(func() {
		defer c.goroutines.Done()
		defer cancel()
		_ = c.recoverIfExpired(ctx, tenant, locked) // on failure, waiters call Recover again
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.mu.recovering, id)
	})
}

// recoverIfExpired decides the outcome of an intent's transaction and settles it. It does nothing before the
// transaction's time limit, which heartbeats may have extended.
func (c *Coordinator) recoverIfExpired(
	ctx context.Context, tenant proto.TenantID, locked *mvcc.LockedError,
) error {
	now, err := c.awaitLimit(ctx, locked.UntilMillis)
	if err != nil {
		return fmt.Errorf("take a timestamp: %w", err)
	}
	if now.Physical() <= locked.UntilMillis {
		return nil
	}
	s := &settler{c: c, tenant: tenant, start: locked.Start, primary: locked.Primary}
	until, err := s.keepAlive(ctx, 0)
	if err != nil {
		return fmt.Errorf("query the time limit of a transaction: %w", err)
	}
	if now.Physical() <= until {
		fault.Reached("transaction-kept-alive")
		return nil
	}
	fault.Reached("transaction-recovered")
	outcome, err := s.decide(ctx)
	if err != nil {
		return fmt.Errorf("decide the outcome of a transaction: %w", err)
	}
	remaining := outcome.Others
	metKey := keys.Routing(locked.Key)
	if !slices.ContainsFunc(remaining, func(k []byte) bool { return bytes.Equal(k, metKey) }) {
		remaining = append(remaining, metKey) // unlisted, for example after a late prewrite
	}
	// If settling takes several batches, start with metKey, for which the command is waiting.
	if len(remaining) > batchKeys {
		step := internalpb.SettleRequest_STEP_ABORT
		if outcome.Committed != 0 {
			step = internalpb.SettleRequest_STEP_COMMIT
		}
		_, _ = s.settleOthers(ctx, step, proto.Timestamp(outcome.Committed), [][]byte{metKey})
	}
	if outcome.Committed != 0 {
		s.commitOthers(ctx, proto.Timestamp(outcome.Committed), remaining)
		return nil
	}
	_, err = s.settleOthers(ctx, internalpb.SettleRequest_STEP_ABORT, 0, remaining)
	if err != nil || len(outcome.Others) > 0 {
		return err
	}
	return s.abortRange(ctx, locked.Key)
}

// abortRange removes all intents of an aborted transaction from the range that holds a key. It is used when the primary
// key's list of the other keys is gone or was never written. Otherwise a scan would have to wait for each of these
// intents in turn, and start a recovery for each.
func (s *settler) abortRange(ctx context.Context, key []byte) error {
	d, err := s.c.cfg.Ranges.Range(ctx, key)
	if err != nil {
		return err
	}
	first := keys.Plain(s.tenant, nil)
	if bytes.Compare(key, first) < 0 { // the locks in the index are listed apart
		first = keys.Index(s.tenant, nil)
	}
	from := keys.Routing(slices.MaxFunc([][]byte{first, d.Start}, bytes.Compare))
	for {
		resp, err := s.send(ctx, mvcc.Request{Message: &vipkvpb.LocksRequest{ResumeToken: from}})
		if err != nil {
			return err
		}
		page := mvcc.AnswerOf[*vipkvpb.LocksResponse](resp)
		_, err = s.settleOthers(ctx, internalpb.SettleRequest_STEP_ABORT, 0, s.ownKeys(page.GetLocks()))
		from = page.GetResumeToken()
		if err != nil || len(from) == 0 ||
			!keys.Within(keys.FromRouting(s.tenant, from), d.Start, d.End) {
			return err
		}
	}
}

// ownKeys selects the locks that belong to the transaction, and returns their keys without the tenant prefix.
func (s *settler) ownKeys(locks []*vipkvpb.Lock) (own [][]byte) {
	for _, l := range locks {
		if l.Transaction == uint64(s.start) {
			own = append(own, keys.Routing(mvcc.LockedKey(s.tenant, l.On)))
		}
	}
	return own
}

// decide returns the outcome of the transaction. If there is no outcome yet, it commits a one-round transaction that
// has written all its intents, and aborts any other transaction (C2, C4).
func (s *settler) decide(ctx context.Context) (*internalpb.SettleResponse, error) {
	p, err := s.settlePrimary(ctx, internalpb.SettleRequest_STEP_CHECK, 0)
	if err != nil || p.Committed != 0 || p.Aborted {
		return p, err
	}
	if p.OneRound {
		others, err := s.settleOthers(ctx, internalpb.SettleRequest_STEP_CHECK, 0, p.Others)
		if err != nil {
			return nil, err
		}
		if !others.Aborted {
			fault.Reached("transaction-completed")
			commit := proto.Timestamp(max(p.Written, others.Written))
			return s.settlePrimary(ctx, internalpb.SettleRequest_STEP_COMMIT, commit)
		}
	}
	return s.settlePrimary(ctx, internalpb.SettleRequest_STEP_ABORT, 0)
}
