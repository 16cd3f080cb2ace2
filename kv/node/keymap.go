package node

import (
	"context"

	"github.com/vipkv/vipkv/kv/activity/keymap"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// newKeyMap returns the recorder of the key map, and makes the member pass the nodes' reports to it.
func (n *Node) newKeyMap() *keymap.Recorder {
	r := keymap.New(keymap.Config{Store: n.internal, NowMs: n.member.ClusterMs, Leads: n.member.LeadsSystemRange,
		Logger: n.log, Tenants: n.undeletedTenants, ClusterVersion: n.member.Version})
	n.member.ObserveLoad(r.Report)
	return r
}

func (n *Node) undeletedTenants(ctx context.Context) (map[proto.TenantID]bool, error) {
	records, err := n.registry.List(ctx)
	tenants := make(map[proto.TenantID]bool, len(records))
	for _, r := range records {
		tenants[proto.TenantID(r.Id)] = r.Phase != vipkvpb.TenantPhase_TENANT_PHASE_DELETING
	}
	return tenants, err
}
