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

// enforceRetention truncates streams that limit the age of their records. Only the node that leads the system range
// does it.
func (n *Node) enforceRetention(ctx context.Context) error {
	r := gateway.Retention{Router: n.member.Router(), NowMs: n.member.ClusterMs}
	for (wait.Real{}).Sleep(ctx, retentionEvery) == nil {
		if !n.member.Leads() {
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
				n.log.Warn("expired records were not truncated in all streams", "tenant", t.Id, "error", err)
			}
			if truncated > 0 {
				n.log.Info("streams truncated for their retention time", "tenant", t.Id, "streams", truncated)
			}
		}
	}
	return nil
}
