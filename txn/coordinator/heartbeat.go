package coordinator

import (
	"context"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// heartbeatsMax bounds the time for which heartbeats keep a transaction alive.
const heartbeatsMax = time.Minute

// startHeartbeats extends the time limit of a transaction of two rounds in the background, three times in each time to
// live. The goroutine ends with ctx or after a call of stop. The limit of a transaction of one round is fixed (C4).
func (t *transaction) startHeartbeats(ctx context.Context) (stop func()) {
	if t.oneRound {
		return func() {}
	}
	cfg := &t.c.cfg
	ctx, stop = cfg.Wait.WithTimeout(ctx, heartbeatsMax)
	t.c.settling.Add(1)
	cfg.Wait.Go(func() {
		defer t.c.settling.Done()
		for cfg.Wait.Sleep(ctx, time.Duration(t.ttlMillis)*time.Millisecond/3) == nil {
			if now, err := cfg.Oracle.Timestamps(ctx, 1); err == nil {
				_, _ = t.keepAlive(ctx, now.Physical()+t.ttlMillis) // the next heartbeat is the retry
			}
		}
	})
	return stop
}

// keepAlive extends the transaction's time limit, unless untilMillis is 0. It returns the greatest limit that the
// leader of the primary key has got in this way.
func (s *settler) keepAlive(ctx context.Context, untilMillis int64) (int64, error) {
	resp, err := s.send(ctx, mvcc.Request{Message: &internalpb.KeepAliveRequest{
		Primary: s.primary, Start: uint64(s.start), UntilMs: untilMillis}})
	return mvcc.AnswerOf[*internalpb.KeepAliveResponse](resp).GetUntilMs(), err
}
