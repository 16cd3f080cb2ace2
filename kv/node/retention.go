package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/proto/wait"
)

// retentionEvery is the time between two searches for expired records of streams.
const retentionEvery = 30 * time.Minute

// enforceRetention periodically deletes the expired records of all streams that have a retention time, until ctx ends.
func (n *Node) enforceRetention(ctx context.Context) error {
	r := gateway.Retention{Router: n.member.Router(), NowMs: n.member.ClusterMs, DefaultKeepMs: n.registry.Retention}
	for (wait.Real{}).Sleep(ctx, cmp.Or(n.cfg.RetentionEvery, retentionEvery)) == nil {
		tenants, err := n.tenantsToSweep(ctx)
		if err != nil {
			n.log.Warn("expired stream records were not truncated", "error", err)
			continue
		}
		for _, t := range tenants {
			if n.registry.IsRestoring(ctx, t) {
				continue // its streams may still lack records, or a change of their retention
			}
			truncated, err := r.Sweep(ctx, t)
			if _, standby := errors.AsType[*rpcerr.NotPrimaryError](err); standby {
				continue // it gets the truncations of its primary
			}
			if err != nil && ctx.Err() == nil {
				n.log.Warn("some streams still have expired records", "tenant", uint32(t), "error", err)
			}
			if truncated > 0 {
				n.log.Info("expired stream records were truncated",
					"tenant", uint32(t), "streams", truncated)
			}
		}
	}
	return nil
}

// tenantsToSweep returns the tenants whose streams this node must search. Each node takes those that have streams in
// the ranges that it leads. Older nodes do not, so while any may run, the leader of the system range takes all tenants.
func (n *Node) tenantsToSweep(ctx context.Context) (tenants []proto.TenantID, err error) {
	if n.member.Version() >= version.LocalRetention {
		return n.member.TenantsWithStreams()
	}
	if !n.member.LeadsSystemRange() {
		return nil, nil
	}
	records, err := n.registry.List(ctx)
	for _, r := range records {
		tenants = append(tenants, proto.TenantID(r.Id))
	}
	return tenants, err
}
