package admin

import (
	"bytes"
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// fenceTimeout bounds the wait for one range to confirm a fence. It outlasts an election.
const fenceTimeout = 15 * time.Second

// SuspendTenant implements vipkvpb.AdminServer.
func (a *Admin) SuspendTenant(ctx context.Context, req *vipkvpb.SuspendTenantRequest) (*vipkvpb.Tenant, error) {
	fences := a.ClusterVersion.Open(version.Lifecycle) // if the gate is open now, Suspend finds it open too
	rec, err := a.Registry.Suspend(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	a.tenantEvent(event.Warning, rec.Name, "was suspended")
	if fences {
		if err := a.awaitFence(ctx, rec); err != nil {
			return nil, err
		}
	}
	t, err := a.describe(ctx, rec)
	if err != nil {
		return nil, err
	}
	t.Fenced = fences
	return t, nil
}

// ResumeTenant implements vipkvpb.AdminServer.
func (a *Admin) ResumeTenant(ctx context.Context, req *vipkvpb.ResumeTenantRequest) (*vipkvpb.Tenant, error) {
	rec, err := a.Registry.Resume(ctx, req.Name)
	if err == nil && a.Pairs != nil {
		err = a.Pairs.Resume(ctx, rec)
	}
	if err != nil {
		return nil, err
	}
	a.tenantEvent(event.Info, rec.Name, "was resumed")
	defer awaitAdmission(ctx)
	return a.describe(ctx, rec)
}

// awaitAdmission waits until no node has a cached refusal of a tenant that has just become active. Otherwise the call
// that follows a successful command could still be refused.
func awaitAdmission(ctx context.Context) {
	_ = wait.Real{}.Sleep(ctx, tenant.DefaultNegativeTTL) // the change is made, whether or not the caller waits
}

// awaitFence returns nil once no range accepts the writes of a tenant whose fence is stored (see txn.Fences).
func (a *Admin) awaitFence(ctx context.Context, rec *internalpb.TenantRecord) error {
	t := proto.TenantID(rec.Id)
	for next, end := keys.TenantSpan(t); len(next) > 0 && (len(end) == 0 || bytes.Compare(next, end) < 0); {
		cmd, err := mvcc.Parse(mvcc.Request{Tenant: t, Message: &internalpb.CloseTimestampRequest{Fence: true}})
		if err != nil {
			return err
		}
		cmd.Route = mvcc.Route{Key: next}
		limited, cancel := context.WithTimeout(ctx, fenceTimeout)
		resp, err := a.Router.Send(limited, cmd)
		if cancel(); err != nil {
			return status.Errorf(codes.FailedPrecondition, "tenant %q is suspended, but one of its ranges has not confirmed "+
				"that, and may still accept writes; repeat the command when `vipkv status` is healthy: %v", rec.Name, err)
		}
		next = mvcc.AnswerOf[*internalpb.ClosedTimestamp](resp).GetEnd()
	}
	return nil
}
