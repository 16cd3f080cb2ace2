package node

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
)

// retentionEvery is the time between two searches for expired records of streams.
const retentionEvery = 30 * time.Minute

// enforceRetention periodically deletes the expired records of all streams that have a retention time, until ctx ends.
// It does so only while this node leads the system range.
func (n *Node) enforceRetention(ctx context.Context) error {
	r := gateway.Retention{Router: n.member.Router(), NowMs: n.member.ClusterMs}
	for (wait.Real{}).Sleep(ctx, retentionEvery) == nil {
		if !n.member.LeadsSystemRange() {
			continue
		}
		tenants, err := n.registry.List(ctx)
		if err != nil {
			n.log.Warn("expired stream records were not truncated", "error", err)
			continue
		}
		for _, t := range tenants {
			truncated, err := r.Sweep(ctx, proto.TenantID(t.Id))
			if err != nil && ctx.Err() == nil {
				n.log.Warn("some streams still have expired records", "tenant", t.Id, "error", err)
			}
			if truncated > 0 {
				n.log.Info("expired stream records were truncated",
					"tenant", t.Id, "streams", truncated)
			}
		}
	}
	return nil
}
