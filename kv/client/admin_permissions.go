package client

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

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
