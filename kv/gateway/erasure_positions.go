package gateway

import (
	"context"

	"github.com/vipkv/vipkv/kv/tenant/position"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// leadMinMs is the lead below which a timestamp counts as a date. A node knows the calendar only roughly.
const leadMinMs = 1000

// addReceipt completes the last answer of an erasure, whose At is a fresh timestamp. Imported records have dates from outside,
// so At loses the lead that wrong clocks have left. The position keeps it.
func (g *Gateway) addReceipt(ctx context.Context, t proto.TenantID, user string, resp *vipkvpb.EraseUserResponse) error {
	if g.cfg.Tenant != nil && g.cfg.ClusterVersion.Open(version.Branches) {
		record, err := g.recordOf(ctx, t)
		if err != nil {
			return err
		}
		resp.Position = position.Of(record, resp.At).Format(user)
	}
	if g.cfg.EarliestMs != nil {
		if dateMs := g.cfg.EarliestMs(); proto.Timestamp(resp.At).Physical()-dateMs >= leadMinMs {
			resp.At = uint64(proto.MakeTimestamp(dateMs, 0))
		}
	}
	return nil
}

// versionsBefore returns the timestamp before which a tenant's writes precede the erasure that a request repeats.
func (g *Gateway) versionsBefore(ctx context.Context, t proto.TenantID, req *vipkvpb.EraseUserBeforeRequest) (uint64, error) {
	switch {
	case req.Position == "" && req.TrustTime:
		return req.Before, nil
	case req.Position == "":
		return 0, rpcerr.Invalid("position", "is required unless the time is trusted, because nothing else proves that data is older than the erasure")
	case g.cfg.Tenant == nil:
		return 0, rpcerr.Invalid("position", "needs a server that has the tenant's eras")
	}
	p, err := position.Parse(req.User, req.Position)
	if err != nil {
		return 0, err
	}
	record, err := g.recordOf(ctx, t)
	if err != nil {
		return 0, err
	}
	before := p.Before(record, req.Before)
	if req.TrustTime {
		before = max(before, req.Before)
	}
	return before, nil
}

func (g *Gateway) recordOf(ctx context.Context, t proto.TenantID) (*internalpb.TenantRecord, error) {
	if err := g.systemTurns.Acquire(ctx, t); err != nil {
		return nil, err
	}
	defer g.systemTurns.Release(t)
	return g.cfg.Tenant(ctx, t)
}
