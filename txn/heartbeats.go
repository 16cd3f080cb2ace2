package txn

import (
	"maps"
	"sync"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// heartbeatKeepMillis is the interval between cleanups of heartbeats.deadlines. It must be longer than the time by
// which one heartbeat extends a transaction.
const heartbeatKeepMillis = 10_000

// heartbeats records how far transactions have extended their time limits. It covers the transactions whose primary key
// is in a range that this store leads. The limits need not be replicated, because losing one can only cause an early
// abort. That is safe: heartbeats come only from transactions that commit in a separate step after their prewrites, and
// such a transaction may be aborted at any time before that step (see package coordinator).
type heartbeats struct {
	sync.Mutex
	deadlines map[uint64]int64 // maps a start timestamp to a deadline in Unix milliseconds
	sweptAt   int64            // UntilMs of the heartbeat that triggered the last cleanup
}

// keepAlive extends the time limit of a transaction, and returns the limit.
func (h *heartbeats) keepAlive(r *internalpb.KeepAliveRequest) *internalpb.KeepAliveResponse {
	h.Lock()
	defer h.Unlock()
	// A heartbeat extends a transaction by less than heartbeatKeepMillis. So cutoff is in the past, and all earlier
	// deadlines have expired.
	if cutoff := r.UntilMs - heartbeatKeepMillis; cutoff > h.sweptAt {
		maps.DeleteFunc(h.deadlines, func(_ uint64, until int64) bool { return until < cutoff })
		h.sweptAt = r.UntilMs
	}
	if r.UntilMs > h.deadlines[r.Start] {
		h.deadlines[r.Start] = r.UntilMs
	}
	return &internalpb.KeepAliveResponse{UntilMs: h.deadlines[r.Start]}
}
