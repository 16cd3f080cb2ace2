package client

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// KeyMap returns how the load has lain on the keys over time.
func (a *Admin) KeyMap(ctx context.Context, req *vipkvpb.KeyMapRequest) (*vipkvpb.KeyMapResponse, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.KeyMap, req, call{name: "key map"})
}

// ListTenantUse returns one page of tenants, with their quotas and what they use now.
func (a *Admin) ListTenantUse(
	ctx context.Context, req *vipkvpb.ListTenantUseRequest,
) (*vipkvpb.ListTenantUseResponse, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.ListTenantUse, req, call{name: "list what tenants use"})
}
