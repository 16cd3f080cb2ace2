package coordinator

import (
	"context"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// heartbeatTimeMax bounds the time for which heartbeats keep a transaction alive.
const heartbeatTimeMax = time.Minute

// startHeartbeats starts a goroutine that extends the time limit of a two-round transaction every ttlMillis/3, until
// ctx is done or stop is called. It does nothing for a one-round transaction, whose limit is fixed (C4).
func (t *transaction) startHeartbeats(ctx context.Context) (stop func()) {
	if t.oneRound {
		return func() {}
	}
	cfg := &t.c.cfg
	ctx, stop = cfg.Wait.WithTimeout(ctx, heartbeatTimeMax)
	t.c.goroutines.Add(1)
	cfg.Wait.Go(func() {
		defer t.c.goroutines.Done()
		for cfg.Wait.Sleep(ctx, time.Duration(t.ttlMillis)*time.Millisecond/3) == nil {
			if now, err := cfg.Oracle.Timestamps(ctx, 1); err == nil {
				_, _ = t.keepAlive(ctx, now.Physical()+t.ttlMillis) // errors: the next heartbeat retries
			}
		}
	})
	return stop
}

// keepAlive extends the transaction's time limit to untilMillis, and returns the latest limit known to the leader of
// the primary key's range. If untilMillis is 0, it only queries the limit.
func (s *settler) keepAlive(ctx context.Context, untilMillis int64) (int64, error) {
	resp, err := s.send(ctx, mvcc.Request{Message: &internalpb.KeepAliveRequest{
		Primary: s.primary, Start: uint64(s.start), UntilMs: untilMillis}})
	return mvcc.AnswerOf[*internalpb.KeepAliveResponse](resp).GetUntilMs(), err
}
