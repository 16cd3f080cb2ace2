package node

import (
	"github.com/vipkv/vipkv/kv/activity/internaltenant"
)

// newInternalTenant returns the store for the cluster's records of its own activity.
func (n *Node) newInternalTenant() *internaltenant.Store {
	return internaltenant.New(internaltenant.Config{Router: n.member.Router(), Create: n.registry.CreateInternal,
		NowMs: n.member.ClusterMs, ClusterVersion: n.member.Version})
}
