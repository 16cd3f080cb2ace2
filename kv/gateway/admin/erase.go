package admin

import (
	"context"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// EraseTenantUser implements vipkvpb.RestoreServer.
func (r *Restores) EraseTenantUser(ctx context.Context, req *vipkvpb.EraseTenantUserRequest) (*vipkvpb.EraseUserResponse, error) {
	if err := r.Admin.ClusterVersion.Require(version.Members, "erasing a user"); err != nil {
		return nil, err
	}
	record, err := r.Admin.Registry.Get(ctx, req.Tenant)
	if err == nil {
		err = tenant.CheckServedHere(record)
	}
	if err == nil {
		err = r.Admin.Registry.CheckActiveOrHeld(ctx, record)
	}
	if err != nil {
		return nil, err
	}
	return r.Gateway.EraseUserOf(ctx, proto.TenantID(record.Id), &vipkvpb.EraseUserRequest{User: req.User, ResumeToken: req.ResumeToken})
}
