package client

import (
	"context"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Owner selects whose credentials a call manages: those of the tenant with the given name, or the admin credentials.
// Exactly one field must be set.
type Owner struct {
	Tenant string
	Admin  bool
}

// CreateCredential makes another credential for the owner. The credential's secret text is returned only by this call.
// The label is for display and has at most 100 characters. If an answer is lost, the retry makes a second credential,
// so an unused credential may be left over. ListCredentials shows the unused credential.
func (a *Admin) CreateCredential(
	ctx context.Context, owner Owner, label string,
) (*vipkvpb.CreateCredentialResponse, error) {
	req := &vipkvpb.CreateCredentialRequest{Tenant: owner.Tenant, Admin: owner.Admin, Label: label}
	return callAdmin(ctx, a, vipkvpb.AdminClient.CreateCredential, req,
		call{name: "create credential", writes: true})
}

// RevokeCredential revokes one of the owner's credentials for good. A node refuses the credential within 5 seconds, or
// within 30 seconds if the node is cut off from the cluster. The call fails with the status code FailedPrecondition for
// this client's own credential, and with NotFound if the owner has no credential with this id.
func (a *Admin) RevokeCredential(ctx context.Context, owner Owner, id string) error {
	req := &vipkvpb.RevokeCredentialRequest{Tenant: owner.Tenant, Admin: owner.Admin, Id: id}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.RevokeCredential, req,
		call{name: "revoke credential", writes: true})
	return err
}

// SuspendTenant makes all nodes refuse the tenant's calls with *rpcerr.TenantStateError, until ResumeTenant. If the
// result is Fenced, a backup that begins afterwards has every acknowledged write. Reads end within 5 seconds, or within
// 30 on a node that is cut off from the others. After an error, the tenant may be suspended without a fence. Calling it
// again is harmless.
func (a *Admin) SuspendTenant(ctx context.Context, name string) (*vipkvpb.Tenant, error) {
	req := &vipkvpb.SuspendTenantRequest{Name: name}
	return callAdmin(ctx, a, vipkvpb.AdminClient.SuspendTenant, req,
		call{name: "suspend tenant", writes: true, extraTime: 20 * time.Second})
}

// ResumeTenant reverses SuspendTenant. It takes a second, after which no node refuses the tenant. Calling it again is harmless.
func (a *Admin) ResumeTenant(ctx context.Context, name string) (*vipkvpb.Tenant, error) {
	req := &vipkvpb.ResumeTenantRequest{Name: name}
	return callAdmin(ctx, a, vipkvpb.AdminClient.ResumeTenant, req,
		call{name: "resume tenant", writes: true, extraTime: 2 * time.Second})
}

// DeleteTenant destroys a tenant's encryption keys for good. Without the keys, the data cannot be decrypted. The
// tenant's calls are refused as after SuspendTenant. The stored bytes are deleted in the background. GetTenant shows
// the progress, and fails with the status code NotFound when the deletion is complete. Calling DeleteTenant again
// before that is harmless.
func (a *Admin) DeleteTenant(ctx context.Context, name string) (*vipkvpb.Tenant, error) {
	req := &vipkvpb.DeleteTenantRequest{Name: name}
	return callAdmin(ctx, a, vipkvpb.AdminClient.DeleteTenant, req,
		call{name: "delete tenant", writes: true})
}
