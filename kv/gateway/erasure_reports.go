package gateway

import (
	"context"

	"github.com/vipkv/vipkv/proto"
)

// eraseFromReports passes an erasure on once it has ended. before is a timestamp.
func (g *Gateway) eraseFromReports(ctx context.Context, t proto.TenantID, user string, before uint64) error {
	if g.cfg.OnErased == nil {
		return nil
	}
	return g.cfg.OnErased(ctx, t, user, proto.Timestamp(before).Physical())
}
