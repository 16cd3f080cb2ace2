package client

import (
	"context"
	"iter"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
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

// QuotaChange names the parts of a quota to change. The parts that are nil stay as they are.
type QuotaChange struct {
	// UnitsPerSecond limits the request units over the whole cluster; 0: no limit. A Client waits when its tenant has
	// used them up, and returns a *rpcerr.ThrottledError only if the wait would outlast the call.
	UnitsPerSecond *uint64
	// StorageBytes limits the stored bytes; 0: no limit. Above it, calls that add data fail with the status code
	// FailedPrecondition.
	StorageBytes *uint64
	// Weight is the tenant's share of busy nodes, relative to other tenants: 1 to 1,000.
	Weight *uint32
	// ReservedUnitsPerSecond is the rate within which the tenant's calls go before the excess of other tenants; 0: none. The
	// change fails with the status code FailedPrecondition unless the tenant's nodes can carry it with one of them lost.
	ReservedUnitsPerSecond *uint64
}

// SetQuota changes a tenant's quota, and returns the whole quota. Nodes follow within 5 seconds.
func (a *Admin) SetQuota(ctx context.Context, tenant string, change QuotaChange) (*vipkvpb.Quota, error) {
	return a.setQuota(ctx, &vipkvpb.SetQuotaRequest{Tenant: tenant}, change)
}

// SetDefaultQuota changes the quota that tenants get when they are created. Existing tenants keep theirs.
func (a *Admin) SetDefaultQuota(ctx context.Context, change QuotaChange) (*vipkvpb.Quota, error) {
	return a.setQuota(ctx, &vipkvpb.SetQuotaRequest{ForNewTenants: true}, change)
}

func (a *Admin) setQuota(ctx context.Context, req *vipkvpb.SetQuotaRequest, c QuotaChange) (*vipkvpb.Quota, error) {
	req.UnitsPerSecond, req.StorageBytes, req.Weight = c.UnitsPerSecond, c.StorageBytes, c.Weight
	req.ReservedUnitsPerSecond = c.ReservedUnitsPerSecond
	q, err := callAdmin(ctx, a, vipkvpb.AdminClient.SetQuota, req, call{name: "set quota", writes: true})
	if err == nil && q.ReservedUnitsPerSecond < req.GetReservedUnitsPerSecond() {
		return nil, status.Error(codes.FailedPrecondition, "the quota was set without its reservation, which the node does not know: upgrade the cluster")
	}
	return q, err
}

// GetQuota returns a tenant's quota, and what the tenant uses now. For the empty name it returns only the quota of new
// tenants.
func (a *Admin) GetQuota(ctx context.Context, tenant string) (*vipkvpb.TenantUse, error) {
	req := &vipkvpb.GetQuotaRequest{Tenant: tenant}
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetQuota, req, call{name: "get quota"})
}

// TopTenants returns the tenants that use the most request units now, the busiest first. limit is at most 100; 0 means
// 20.
func (a *Admin) TopTenants(ctx context.Context, limit uint32) ([]*vipkvpb.TenantUse, error) {
	req := &vipkvpb.TopTenantsRequest{Limit: limit}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.TopTenants, req, call{name: "top tenants"})
	return res.GetTenants(), err
}

// Usage yields what a tenant has used in each hour, or all tenants for the empty name. It begins with the hour that
// contains from, and ends with the last one that begins before to. A zero time is no bound. The sequence ends after an
// error.
func (a *Admin) Usage(ctx context.Context, tenant string, from, to time.Time) iter.Seq2[*vipkvpb.Usage, error] {
	return usageRows(from, to, func(req *vipkvpb.ListUsageRequest) (*vipkvpb.ListUsageResponse, error) {
		req.Tenant = tenant
		return callAdmin(ctx, a, vipkvpb.AdminClient.ListUsage, req, call{name: "list usage"})
	})
}

// usageRows yields the rows of a period from the pages that list returns.
func usageRows(
	from, to time.Time, list func(*vipkvpb.ListUsageRequest) (*vipkvpb.ListUsageResponse, error),
) iter.Seq2[*vipkvpb.Usage, error] {
	return func(yield func(*vipkvpb.Usage, error) bool) {
		req := &vipkvpb.ListUsageRequest{}
		if !from.IsZero() {
			req.FromMs = max(from.UnixMilli(), 0)
		}
		if !to.IsZero() {
			req.ToMs = max(to.UnixMilli(), 1)
		}
		for {
			page, err := list(req)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, row := range page.Rows {
				if !yield(row, nil) {
					return
				}
			}
			if req.PageToken = page.NextPageToken; len(req.PageToken) == 0 {
				return
			}
		}
	}
}

// SetTenantRetention sets how long a tenant's streams keep their records: at least a minute, or 0 for ever. It applies
// to all present and future streams for which Client.Retain was never called. GetTenant shows it.
func (a *Admin) SetTenantRetention(ctx context.Context, tenant string, keep time.Duration) error {
	req := &vipkvpb.SetTenantRetentionRequest{Tenant: tenant, KeepMs: ceilMs(keep)}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.SetTenantRetention, req, call{name: "set retention", writes: true})
	return err
}

// EraseUser is Client.EraseUser for any tenant. It also works while the tenant waits for ConfirmRecovery, so that lost
// erasures can be repeated before users return.
func (a *Admin) EraseUser(ctx context.Context, tenant, user string, o EraseOptions) (Erased, error) {
	return eraseInSteps(o, func(token []byte) (*vipkvpb.EraseUserResponse, error) {
		return callRestore(ctx, a, vipkvpb.RestoreClient.EraseTenantUser,
			&vipkvpb.EraseTenantUserRequest{Tenant: tenant, User: user, ResumeToken: token},
			call{name: "erase user", writes: true, extraTime: eraseStepTime})
	})
}

// SetRole creates a role of a tenant, or replaces all its grants. The change holds for the role's credentials and
// tokens within 5 seconds, or within 30 seconds on a node that is cut off from the others. A call that the role does
// not permit fails with the status code PermissionDenied, and has no effect.
func (a *Admin) SetRole(ctx context.Context, tenant string, role *vipkvpb.Role) error {
	req := &vipkvpb.SetRoleRequest{Tenant: tenant, Role: role}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.SetRole, req, call{name: "set role", writes: true})
	return err
}

// GetRole returns a role of a tenant, or fails with the status code NotFound.
func (a *Admin) GetRole(ctx context.Context, tenant, name string) (*vipkvpb.Role, error) {
	req := &vipkvpb.GetRoleRequest{Tenant: tenant, Name: name}
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetRole, req, call{name: "get role"})
}

// ListRoles returns the roles of a tenant, ordered by name.
func (a *Admin) ListRoles(ctx context.Context, tenant string) ([]*vipkvpb.Role, error) {
	req := &vipkvpb.ListRolesRequest{Tenant: tenant}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListRoles, req, call{name: "list roles"})
	return res.GetRoles(), err
}

// DeleteRole deletes a role of a tenant, and returns how many credentials name it. These credentials and the role's
// tokens permit nothing, until a role with the name is set again. The call fails with the status code NotFound if
// there is no such role.
func (a *Admin) DeleteRole(ctx context.Context, tenant, name string) (credentials int, err error) {
	req := &vipkvpb.DeleteRoleRequest{Tenant: tenant, Name: name}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.DeleteRole, req, call{name: "delete role", writes: true})
	return int(res.GetCredentials()), err
}

// CredentialLimits restrict a credential.
type CredentialLimits struct {
	// Role is one of the tenant's roles. For Owner.Admin it is "viewer", "backup" or "admin". Empty: all rights.
	Role string
	// ValidFor is the time after which the credential expires; 0: never.
	ValidFor time.Duration
}

// CreateLimitedCredential is like CreateCredential, for a credential that has a role or expires. It fails with the
// status code NotFound if the tenant has no such role.
func (a *Admin) CreateLimitedCredential(
	ctx context.Context, owner Owner, label string, limits CredentialLimits,
) (*vipkvpb.CreateCredentialResponse, error) {
	if limits.ValidFor < 0 {
		return nil, rpcerr.Invalid("ValidFor", "is negative")
	}
	req := &vipkvpb.CreateLimitedCredentialRequest{Tenant: owner.Tenant, Admin: owner.Admin, Label: label,
		Role: limits.Role, ValidMs: ceilMs(limits.ValidFor)}
	return callAdmin(ctx, a, vipkvpb.AdminClient.CreateLimitedCredential, req,
		call{name: "create credential", writes: true})
}

// AddTokenKey uploads a public key (PKIX, DER) with which the cluster verifies the tenant's tokens. The answer has the
// key id and the authority that a token.Signer needs. A token can be used wherever a credential can. Adding the same
// key again returns the stored one.
func (a *Admin) AddTokenKey(
	ctx context.Context, tenant string, publicKey []byte, label string,
) (*vipkvpb.AddTokenKeyResponse, error) {
	req := &vipkvpb.AddTokenKeyRequest{Tenant: tenant, PublicKey: publicKey, Label: label}
	return callAdmin(ctx, a, vipkvpb.AdminClient.AddTokenKey, req, call{name: "add token key", writes: true})
}

// ListTokenKeys returns the token keys of a tenant, the oldest first.
func (a *Admin) ListTokenKeys(ctx context.Context, tenant string) ([]*vipkvpb.TokenKey, error) {
	req := &vipkvpb.ListTokenKeysRequest{Tenant: tenant}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListTokenKeys, req, call{name: "list token keys"})
	return res.GetKeys(), err
}

// RevokeTokenKey ends a token key and all its tokens, as quickly as RevokeCredential ends a credential. It fails with
// the status code NotFound if the tenant has no key with this id.
func (a *Admin) RevokeTokenKey(ctx context.Context, tenant, id string) error {
	req := &vipkvpb.RevokeTokenKeyRequest{Tenant: tenant, Id: id}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.RevokeTokenKey, req, call{name: "revoke token key", writes: true})
	return err
}
