package admin

import (
	"context"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// EraseTenantUser implements vipkvpb.RestoreServer.
func (r *Restores) EraseTenantUser(ctx context.Context, req *vipkvpb.EraseTenantUserRequest) (*vipkvpb.EraseUserResponse, error) {
	if err := r.Admin.ClusterVersion.Require(version.Members, "erasing a user"); err != nil {
		return nil, err
	}
	t, err := r.erasable(ctx, req.Tenant)
	if err != nil {
		return nil, err
	}
	return r.Gateway.EraseUserOf(ctx, t, &vipkvpb.EraseUserRequest{User: req.User, ResumeToken: req.ResumeToken})
}

// EraseTenantUserBefore implements vipkvpb.RestoreServer.
func (r *Restores) EraseTenantUserBefore(ctx context.Context, req *vipkvpb.EraseTenantUserBeforeRequest) (*vipkvpb.EraseUserResponse, error) {
	if req.Erasure == nil {
		return nil, rpcerr.Invalid("erasure", "must be set")
	}
	t, err := r.erasable(ctx, req.Tenant)
	if err != nil {
		return nil, err
	}
	return r.Gateway.EraseUserBeforeOf(ctx, t, req.Erasure)
}

// erasable returns the id of a tenant, if an operator may erase its users here.
func (r *Restores) erasable(ctx context.Context, name string) (proto.TenantID, error) {
	record, err := r.Admin.Registry.Get(ctx, name)
	if err == nil {
		err = tenant.CheckServedHere(record)
	}
	if err == nil {
		err = r.Admin.Registry.CheckActiveOrHeld(ctx, record)
	}
	return proto.TenantID(record.GetId()), err
}

// dropErasureTimes removes Record.ErasedBefore, which older nodes cannot store. The records stay erased.
func dropErasureTimes(req *vipkvpb.LoadRequest) {
	for _, s := range req.Streams {
		for _, rec := range s.GetRecords() {
			rec.ErasedBefore = nil
		}
	}
}
