package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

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

// ListRootKeys returns the root keys in the nodes' keyfiles, and whether each is still needed. A root key encrypts the
// tenants' encryption keys and the cluster's own records. Every node has a copy of the root keys in its keyfile.
func (a *Admin) ListRootKeys(ctx context.Context) ([]*vipkvpb.RootKeyInfo, error) {
	req := &vipkvpb.ListRootKeysRequest{}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListRootKeys, req, call{name: "list root keys", extraTime: 5 * time.Second})
	return res.GetKeys(), err
}

// ActivateRootKey makes the root key with this id the active one. The records that were encrypted with the old root key
// are re-encrypted in the background. ListRootKeys shows when the old key is no longer needed. The call fails with the
// status code FailedPrecondition while a node lacks the new key. Calling it again is harmless.
func (a *Admin) ActivateRootKey(ctx context.Context, id string) error {
	req := &vipkvpb.ActivateRootKeyRequest{Id: id}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.ActivateRootKey, req,
		call{name: "activate root key", writes: true})
	return err
}

// Authority describes the certificate authority by which clients recognise the cluster's nodes, and the old authority
// during a replacement. Client.Authority returns the certificate itself.
func (a *Admin) Authority(ctx context.Context) (*vipkvpb.Authority, error) {
	req := &vipkvpb.GetAuthorityRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetAuthority, req, call{name: "get the authority"})
}

// ReplaceAuthority makes a new authority to sign the certificates that nodes present to clients. Every credential
// contains the fingerprint of one authority. Starting two minutes after the call, new credentials contain the
// fingerprint of the new authority. Older credentials keep working until EndAuthority. The call fails with the status
// code FailedPrecondition if an earlier replacement was not completed by EndAuthority.
func (a *Admin) ReplaceAuthority(ctx context.Context) (*vipkvpb.Authority, error) {
	req := &vipkvpb.ReplaceAuthorityRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.ReplaceAuthority, req,
		call{name: "replace the authority", writes: true, atMostOnce: true})
}

// EndAuthority retires the authority that ReplaceAuthority has replaced: clients whose credentials contain the old
// fingerprint can no longer connect. The call fails with the status code FailedPrecondition if this client's own
// credential contains the old fingerprint. Calling EndAuthority again is harmless.
func (a *Admin) EndAuthority(ctx context.Context) (*vipkvpb.Authority, error) {
	req := &vipkvpb.EndAuthorityRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.EndAuthority, req,
		call{name: "end the old authority", writes: true})
}

// callAudit sends req to a method of the service Audit.
func callAudit[Request, Answer any](
	ctx context.Context, a *Admin,
	method func(vipkvpb.AuditClient, context.Context, Request, ...grpc.CallOption) (Answer, error), req Request,
) (res Answer, err error) {
	err = a.c.do(ctx, call{name: "read the audit record",
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = method(vipkvpb.NewAuditClient(conn), ctx, req, opts...)
			return err
		}})
	return res, err
}

// GetAuditManifest says which audit records the cluster has.
func (a *Admin) GetAuditManifest(ctx context.Context, req *vipkvpb.GetAuditManifestRequest) (*vipkvpb.AuditManifest, error) {
	return callAudit(ctx, a, vipkvpb.AuditClient.GetAuditManifest, req)
}

// ReadAudit returns one page of the cluster's copy of a node's audit records.
func (a *Admin) ReadAudit(ctx context.Context, req *vipkvpb.ReadAuditRequest) (*vipkvpb.AuditPage, error) {
	return callAudit(ctx, a, vipkvpb.AuditClient.ReadAudit, req)
}

// ReadAuditFile returns one audit file of a node. That node must be the client's only endpoint.
func (a *Admin) ReadAuditFile(ctx context.Context, req *vipkvpb.ReadAuditFileRequest) (*vipkvpb.AuditPage, error) {
	return callAudit(ctx, a, vipkvpb.AuditClient.ReadAuditFile, req)
}

// CheckAudit says which of up to 1,000 lines are authentic audit records.
func (a *Admin) CheckAudit(ctx context.Context, lines [][]byte) (*vipkvpb.AuditPage, error) {
	return callAudit(ctx, a, vipkvpb.AuditClient.CheckAudit, &vipkvpb.CheckAuditRequest{Lines: lines})
}
