package coordinator

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// Slices are the smaller batches of a tenant that the scheduler holds back (Config.Slices). Other tenants get their
	// turn between them. With still smaller ones, the rounds of replication would outlast the callers' timeouts.
	sliceKeys  = 256
	sliceBytes = 256 << 10
	// A transaction that would need more than slicesMax has larger slices, of up to sliceKeysMax.
	slicesMax, sliceKeysMax = 80, 1024
	// A transaction's pace is known after so many slices. The first does not count, because it waits longest.
	paceSlices = 4
	// slicedRetryAfter is the pause that is asked of a transaction which cannot end in time.
	slicedRetryAfter = time.Second
)

// Divides reports whether a Commit that fits into one log entry should be given to the coordinator all the same, to be
// written in slices. It is atomic either way, and a retry may take the other way, as it does after a split or a merge.
func (c *Coordinator) Divides(cmd *mvcc.Command) bool {
	r, isCommit := cmd.Message.(*vipkvpb.CommitRequest)
	if !isCommit {
		return false
	}
	keys := len(r.Mutations) + len(r.Appends) + len(r.Sends)
	return (keys > sliceKeys || keys > 1 && cmd.Price > batchBytes) && c.slices(cmd.Tenant, keys, cmd.Price)
}

// slices reports whether so many keys and bytes of a tenant are to be written in slices.
func (c *Coordinator) slices(tenant proto.TenantID, keys, bytes int) bool {
	return (keys > sliceKeys || bytes > sliceBytes) && c.cfg.Slices != nil && c.cfg.Slices(tenant)
}

// keysPerSlice returns the size of the slices for so many keys.
func keysPerSlice(keys int) int { return min(max(keys/slicesMax, sliceKeys), sliceKeysMax) }

// pace measures how fast the slices of a transaction are written.
type pace struct {
	since   int   // the number of batches that had been sent at sinceMs; at least 1
	sinceMs int64 // on the monotonic clock
	late    bool  // Config.Late has been called
}

// checkPace is called before each batch of a transaction, with the number of those that it has sent. If a sliced transaction is
// too slow for its deadline, the scheduler must stop holding it back. If it is still too slow then, checkPace returns a
// *rpcerr.ThrottledError. Otherwise the caller would get an unknown outcome, and only after much wasted work.
func (t *transaction) checkPace(ctx context.Context, sent int, p *pace) error {
	left, known := wait.Left(ctx, t.c.cfg.Wait)
	if !t.sliced || !known {
		return nil
	}
	now := t.c.cfg.MonotonicMs()
	if sent <= 1 {
		p.since, p.sinceMs = 1, now
	}
	if sent < p.since+paceSlices-1 {
		return nil
	}
	each := time.Duration(now-p.sinceMs) * time.Millisecond / time.Duration(sent-p.since)
	if each*time.Duration(len(t.batches)-sent) <= left {
		return nil
	}
	if t.c.cfg.Late != nil {
		if t.c.cfg.Late(); !p.late {
			*p = pace{since: sent, sinceMs: now, late: true}
			return nil
		}
	}
	return rpcerr.Throttled("at the tenant's share of a busy node, the transaction cannot end before its deadline; "+
		"allow it more time, or make it smaller", slicedRetryAfter)
}

// mustAnswer reports whether a sliced transaction that is committed has no time left to settle further intents before its answer.
// checkPace allows only for the prewrites, so the caller would otherwise get an unknown outcome.
func (t *transaction) mustAnswer(ctx context.Context) bool {
	left, known := wait.Left(ctx, t.c.cfg.Wait)
	return t.sliced && known && left < 2*stallTime
}
