package node

import (
	"context"

	"github.com/vipkv/vipkv/kv/activity/internaltenant"
	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/wait"
)

// newInternalTenant returns the store for the cluster's records of its own activity.
func (n *Node) newInternalTenant() *internaltenant.Store {
	return internaltenant.New(internaltenant.Config{Router: n.member.Router(), Create: n.registry.CreateInternal,
		NowMs: n.member.ClusterMs, ClusterVersion: n.member.Version})
}

// enforceInternalRetention is enforceRetention for the internal tenant, which no list of tenants contains.
func (n *Node) enforceInternalRetention(ctx context.Context) error {
	r := gateway.Retention{Router: n.member.Router(), NowMs: n.member.ClusterMs}
	for (wait.Real{}).Sleep(ctx, retentionEvery) == nil {
		if !n.member.LeadsSystemRange() || !n.internal.Available() {
			continue
		}
		err := n.registry.CreateInternal(ctx)
		if err == nil {
			_, err = r.Sweep(ctx, keys.InternalTenant)
		}
		if err != nil && ctx.Err() == nil {
			n.log.Warn("some internal streams still have expired records", "error", err)
		}
	}
	return nil
}
