package coordinator

import (
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// progress counts the intents that one attempt of a large transaction has written and committed.
type progress struct {
	total     uint32        // intents that the transaction needs
	prepared  atomic.Uint32 // intents that are written
	committed atomic.Uint32 // intents that have become versions; after a split, some count twice
}

// requestKey identifies a request of any tenant.
type requestKey struct {
	tenant proto.TenantID
	id     string
}

// reportProgress sets t.progress, and makes it available to Coordinator.Progress until stop is called or a newer
// attempt begins.
func (t *transaction) reportProgress() (stop func()) {
	c, key := t.c, requestKey{t.tenant, string(t.req.RequestId.Id)}
	t.progress = &progress{total: uint32(len(t.locks))}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.large[key] = t.progress
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.mu.large[key] == t.progress {
			delete(c.mu.large, key)
		}
	}
}

// Progress returns the counts of a large Commit in progress. They are 0 for all other requests.
func (c *Coordinator) Progress(t proto.TenantID, id *vipkvpb.RequestId) *vipkvpb.ProgressResponse {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.mu.large[requestKey{t, string(id.GetId())}]
	if p == nil {
		return &vipkvpb.ProgressResponse{}
	}
	return &vipkvpb.ProgressResponse{Total: p.total,
		Committed: min(p.committed.Load(), p.total), Prepared: p.prepared.Load()}
}
