package node

import (
	"context"
	"encoding/hex"

	"github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/kv/gateway/conversation"
	"github.com/vipkv/vipkv/proto"
)

func (n *Node) reportConfig() report.Config {
	return report.Config{Store: n.internal, Records: n.registry, Process: hex.EncodeToString(n.bootID[:8]),
		Customer: n.quotas.limiter.Customer, Pseudonym: n.quotas.limiter.Pseudonym,
		HasKeys: n.hasKeys, SealerFor: n.sealerFor, KnowsUser: n.knowsUser,
		AllRangesWork: n.member.AllRangesWork, LeadsSystemRange: n.member.LeadsSystemRange, Yield: n.member.Yield,
		NowMs: n.member.ClusterMs, ClusterVersion: n.member.Version, Logger: n.log, Registerer: n.metrics}
}

func (n *Node) knowsUser(ctx context.Context, t proto.TenantID, user string) (bool, error) {
	return (&conversation.Service{Tenant: t, Router: n.member.Router(), Commits: n.member.Commits()}).KnowsUser(ctx, user)
}
