package client

import (
	"context"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Owner is the owner of credentials: a tenant, by its name, or the administrators. Exactly one field is set.
type Owner struct {
	Tenant string
	Admin  bool
}

// CreateCredential makes another credential for the owner. Its text cannot be shown again. label is for display and
// has at most 100 characters. An unanswered attempt is retried, so an unused credential may be left over.
// ListCredentials shows it.
func (a *Admin) CreateCredential(
	ctx context.Context, of Owner, label string,
) (*vipkvpb.CreateCredentialResponse, error) {
	var res *vipkvpb.CreateCredentialResponse
	req := &vipkvpb.CreateCredentialRequest{Tenant: of.Tenant, Admin: of.Admin, Label: label}
	err := a.c.do(ctx, call{name: "create credential", writes: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewAdminClient(conn).CreateCredential(ctx, req, opts...)
			return err
		}})
	return res, err
}

// ListCredentials returns descriptions of the owner's credentials, the oldest first.
func (a *Admin) ListCredentials(ctx context.Context, of Owner) ([]*vipkvpb.Credential, error) {
	var res *vipkvpb.ListCredentialsResponse
	req := &vipkvpb.ListCredentialsRequest{Tenant: of.Tenant, Admin: of.Admin}
	err := a.c.do(ctx, call{name: "list credentials",
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewAdminClient(conn).ListCredentials(ctx, req, opts...)
			return err
		}})
	return res.GetCredentials(), err
}

// RevokeCredential revokes one of the owner's credentials for good. Nodes refuse it within 5 seconds, or within 30
// seconds if they are cut off from the others. The call fails with the status code FailedPrecondition for this
// client's own credential, and with NotFound if the owner has no credential with this id.
func (a *Admin) RevokeCredential(ctx context.Context, of Owner, id string) error {
	req := &vipkvpb.RevokeCredentialRequest{Tenant: of.Tenant, Admin: of.Admin, Id: id}
	return a.c.do(ctx, call{name: "revoke credential", writes: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			_, err := vipkvpb.NewAdminClient(conn).RevokeCredential(ctx, req, opts...)
			return err
		}})
}

// SuspendTenant makes all nodes refuse the tenant's calls with *rpcerr.TenantStateError, until ResumeTenant. It takes
// effect within 5 seconds, or within 30 seconds on a node that is cut off from the others. Calling it again is
// harmless.
func (a *Admin) SuspendTenant(ctx context.Context, name string) (*vipkvpb.Tenant, error) {
	var res *vipkvpb.Tenant
	req := &vipkvpb.SuspendTenantRequest{Name: name}
	err := a.c.do(ctx, call{name: "suspend tenant", writes: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewAdminClient(conn).SuspendTenant(ctx, req, opts...)
			return err
		}})
	return res, err
}

// ResumeTenant reverses SuspendTenant. Calling it again is harmless.
func (a *Admin) ResumeTenant(ctx context.Context, name string) (*vipkvpb.Tenant, error) {
	var res *vipkvpb.Tenant
	req := &vipkvpb.ResumeTenantRequest{Name: name}
	err := a.c.do(ctx, call{name: "resume tenant", writes: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewAdminClient(conn).ResumeTenant(ctx, req, opts...)
			return err
		}})
	return res, err
}

// DeleteTenant destroys a tenant's encryption keys, and with them its data, for good. The tenant's calls are refused as
// after SuspendTenant. The stored bytes are deleted in the background. GetTenant shows the progress, and fails with the
// status code NotFound when the deletion is complete. Calling DeleteTenant again before that is harmless.
func (a *Admin) DeleteTenant(ctx context.Context, name string) (*vipkvpb.Tenant, error) {
	var res *vipkvpb.Tenant
	req := &vipkvpb.DeleteTenantRequest{Name: name}
	err := a.c.do(ctx, call{name: "delete tenant", writes: true,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewAdminClient(conn).DeleteTenant(ctx, req, opts...)
			return err
		}})
	return res, err
}
