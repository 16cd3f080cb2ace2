package node

import (
	"context"
	"encoding/hex"

	"github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/kv/gateway/conversation"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func (n *Node) reportConfig() report.Config {
	return report.Config{Store: n.internal, System: n.member.SystemKV(), Records: n.registry, Process: hex.EncodeToString(n.bootID[:8]),
		Customer: n.quotas.limiter.Customer, Pseudonym: n.quotas.limiter.Pseudonym,
		HeldSealer: n.heldSealer, SealerFor: n.sealerFor, KnowsUser: n.knowsUser,
		AllRangesWork: n.member.AllRangesWork, LeadsSystemRange: n.member.LeadsSystemRange, Yield: n.member.Yield,
		TenantsDown: n.member.TenantsDown,
		NowMs:       n.member.ClusterMs, ClusterVersion: n.member.Version, Logger: n.log, Registerer: n.metrics}
}

func (n *Node) knowsUser(ctx context.Context, t proto.TenantID, user string) (bool, error) {
	return (&conversation.Service{Tenant: t, Router: n.member.Router(), Commits: n.member.Commits()}).KnowsUser(ctx, user)
}

func (n *Node) heldSealer(t proto.TenantID) mvcc.Sealer {
	if d := n.keyring.Held(t); d != nil {
		return d
	}
	return nil
}
