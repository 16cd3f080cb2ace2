package retention

import (
	"cmp"
	"context"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Nodes from before the gate version.Expiry leave all streams of a tenant to the leader of the range in which these begin.
// So while such nodes may lead the tenant's other ranges, this node lists the streams of the tenants that are left to it.

// listEvery is the pause between two such lists.
const listEvery = 30 * time.Minute

// runForOlderNodes returns when the gate is open, or ctx has ended.
func (e *Enforcer) runForOlderNodes(ctx context.Context) {
	for (wait.Real{}).Sleep(ctx, cmp.Or(e.cfg.Every, listEvery)) == nil && !e.cfg.Version.Open(version.Expiry) {
		e.coverOlderNodes(ctx)
	}
}

func (e *Enforcer) coverOlderNodes(ctx context.Context) {
	tenants, err := e.cfg.Assigned(ctx)
	e.warn(ctx, err)
	for _, d := range e.cfg.Led() {
		// A pass handles the tenants whose streams also end in the range.
		if t := keys.TenantOf(d.End); len(d.End) > 0 && t < keys.InternalTenant && keys.Within(streamsOf(t), d.Start, d.End) {
			tenants = append(tenants, t)
		}
	}
	for _, t := range tenants {
		e.warn(ctx, e.truncateListed(ctx, t), "tenant", uint32(t))
	}
}

// truncateListed calls truncateOne for all streams of a tenant, and returns the first error.
func (e *Enforcer) truncateListed(ctx context.Context, t proto.TenantID) (failed error) {
	p, err := e.newPass(ctx)
	if err != nil {
		return err
	}
	for req, more := (&vipkvpb.ListRequest{Limit: mvcc.BatchStreamsMax}), true; more; {
		of, err := p.policyOf(ctx, t)
		if err != nil || !of.enforced {
			return err
		}
		list, err := mvcc.NewListPlan(t, req)
		if err == nil {
			err = e.cfg.Router.Run(ctx, list, route.AllowAll)
		}
		if err != nil {
			return err
		}
		page := list.Response()
		e.read.Add(float64(len(page.Streams)))
		for _, s := range page.Streams {
			req.After, failed = s.Stream, cmp.Or(failed, p.truncateOne(ctx, of, s))
		}
		more = page.More && e.cfg.Yield(ctx) == nil
	}
	return failed
}
