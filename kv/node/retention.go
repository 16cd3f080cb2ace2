package node

import (
	"context"

	"github.com/vipkv/vipkv/kv/node/retention"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// newRetention returns the job that truncates expired records.
func (n *Node) newRetention() *retention.Enforcer {
	engine, oracle, executor, scheduler := n.member.Local()
	return retention.New(retention.Config{Engine: engine, Oracle: oracle, Execute: executor.Execute, Yield: scheduler.Yield,
		Router: n.member.Router(), Policy: n.registry.Retention, Assigned: n.tenantsOfSystemLeader,
		Version: n.member.Version, Logger: n.log, Registerer: n.metrics, Every: n.cfg.RetentionEvery, NowMaxMs: n.member.EarliestMs,
		Led: func() (led []*internalpb.Descriptor) {
			for r := range n.ledRanges {
				led = append(led, r.Descriptor)
			}
			return led
		}})
}

// tenantsOfSystemLeader implements retention.Config.Assigned.
func (n *Node) tenantsOfSystemLeader(ctx context.Context) (tenants []proto.TenantID, err error) {
	if !n.member.LeadsSystemRange() {
		return nil, nil
	}
	if n.internal.Available() {
		tenants, err = append(tenants, keys.InternalTenant), n.registry.CreateInternal(ctx)
	}
	if n.member.Version() >= version.LocalRetention {
		return tenants, err
	}
	records, err := n.registry.List(ctx)
	for _, r := range records {
		tenants = append(tenants, proto.TenantID(r.Id))
	}
	return tenants, err
}
