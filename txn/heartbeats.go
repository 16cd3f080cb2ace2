package txn

import (
	"maps"
	"sync"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// heartbeatKeepMillis is how long a time limit is kept at least. It is longer than the time that a heartbeat grants.
const heartbeatKeepMillis = 10_000

// heartbeats has the extended time limits of transactions whose primary keys this store leads. They are not replicated:
// only transactions of two rounds send heartbeats, and it is safe to abort such a transaction at any time.
type heartbeats struct {
	sync.Mutex
	until   map[uint64]int64 // by start timestamp, in milliseconds since 1970
	sweptAt int64            // the time limit of the heartbeat at which old ones were last removed
}

// keepAlive extends the time limit of a transaction, and returns the limit.
func (h *heartbeats) keepAlive(r *internalpb.KeepAliveRequest) *internalpb.KeepAliveResponse {
	h.Lock()
	defer h.Unlock()
	if old := r.UntilMs - heartbeatKeepMillis; old > h.sweptAt {
		maps.DeleteFunc(h.until, func(_ uint64, until int64) bool { return until < old })
		h.sweptAt = r.UntilMs
	}
	if r.UntilMs > h.until[r.Start] {
		h.until[r.Start] = r.UntilMs
	}
	return &internalpb.KeepAliveResponse{UntilMs: h.until[r.Start]}
}
