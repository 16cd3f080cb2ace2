package client

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// CreateTenantUnder is CreateTenant for a tenant whose key lies in the named key service, such as a Vault.
func (a *Admin) CreateTenantUnder(
	ctx context.Context, name, keyService string,
) (tenant *vipkvpb.Tenant, credential string, err error) {
	req := &vipkvpb.CreateTenantUnderRequest{Name: name, KeyService: keyService}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.CreateTenantUnder, req,
		call{name: "create tenant", writes: true, atMostOnce: true})
	return res.GetTenant(), res.GetCredential(), err
}

// TenantKeys says where a tenant's encryption keys are, and how far their rotation has come.
func (a *Admin) TenantKeys(ctx context.Context, tenant string) (*vipkvpb.TenantKeysInfo, error) {
	req := &vipkvpb.GetTenantKeysRequest{Tenant: tenant}
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetTenantKeys, req, call{name: "get tenant keys"})
}

// RotateTenantKeys begins to encrypt a tenant's data with new keys, unless that is in progress. If keyService is not
// empty, the tenant moves to that service. The rotation has ended when TenantKeys no longer shows it.
func (a *Admin) RotateTenantKeys(ctx context.Context, tenant, keyService string) (*vipkvpb.TenantKeysInfo, error) {
	req := &vipkvpb.RotateTenantKeysRequest{Tenant: tenant, KeyService: keyService}
	return callAdmin(ctx, a, vipkvpb.AdminClient.RotateTenantKeys, req, call{name: "rotate tenant keys", writes: true})
}

// ShredTenant deletes a tenant, destroys its keys, and returns a signed report as JSON. To repeat that for a deleted
// tenant, give its id, so that a new tenant with the same name is safe. Otherwise id may be 0.
func (a *Admin) ShredTenant(ctx context.Context, tenant string, id uint32) (report []byte, err error) {
	return a.ShredTenantWith(ctx, &vipkvpb.ShredTenantRequest{Tenant: tenant, TenantId: id})
}

// ShredTenantWith is ShredTenant for a request, which may also name other clusters whose keys are destroyed.
func (a *Admin) ShredTenantWith(ctx context.Context, req *vipkvpb.ShredTenantRequest) (report []byte, err error) {
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ShredTenant, req, call{name: "shred tenant", writes: true})
	return res.GetReport(), err
}
