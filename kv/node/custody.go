package node

import (
	"context"
	"encoding/hex"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/tenant/custody"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func (n *Node) newCustody() *custody.Keeper {
	for _, v := range n.vaults {
		v.RegisterMetrics(n.metrics)
	}
	return custody.New(custody.Config{Cluster: hex.EncodeToString(n.id.Member.Cluster[:]), Self: n.id.Member.Node,
		Registry: n.registry, Keyring: n.keyring, Services: n.keyServices, Ranges: n.tenantRanges(), Registerer: n.metrics,
		View: n.member.Cluster().View, Dial: n.member.Dial, Send: n.member.Router().Send,
		EraseHistory: n.member.SystemKV().EraseHistory, IsLeader: n.member.LeadsSystemRange,
		ClusterVersion: n.member.Version, Audit: n.recordAct, Logger: n.log, AwaitStandby: n.standby.pairs.AwaitStandby,
		MaxLag: n.standby.pairs.MaxLag,
		Signer: func(ctx context.Context) (*authority.Authority, error) {
			ca, err := n.authority.load(ctx)
			return ca.Authority, err
		}})
}

func (n *Node) tenantRanges() spans.Lister {
	return spans.NewLister(n.member.Router().Range, n.member.Cluster().ViewPart)
}

// tryKeys lets the registry, which is made first, call the keeper.
func (n *Node) tryKeys(ctx context.Context, keys *internalpb.TenantKeys) error {
	if err := n.custody.TryEverywhere(ctx, keys); err != nil {
		return err
	}
	return n.standby.pairs.CheckKeys(ctx, keys)
}
