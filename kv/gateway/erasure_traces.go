package gateway

import (
	"context"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// traceErasure lets other copies learn of an erasure that has ended without changing a stream. That matters after a promotion,
// whose lost writes may have all of the user's data. before is a timestamp.
func (g *Gateway) traceErasure(ctx context.Context, t proto.TenantID, user string, before uint64, last *vipkvpb.EraseUserResponse) error {
	if last.Conversations > 0 || g.cfg.Tenant == nil || !g.cfg.ClusterVersion.Open(version.Outcomes) {
		return nil
	}
	record, err := g.recordOf(ctx, t)
	if err != nil || record.GetBranch().GetGeneration() == 0 { // no promotion has begun a branch
		return err
	}
	return g.cfg.Router.Run(ctx, mvcc.NewTracePlan(t, user, before), route.AllowAll)
}
