package tenant

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ValidMax is the longest time after which a credential can expire.
const ValidMax = 100 * 365 * 24 * time.Hour

// limitedPrefix begins ApiKeyRecord.Role if the credential has a role or expires. A node of the first version would
// ignore the fields that say so. With the prefix it finds an unknown role, and refuses the credential (I7).
const limitedPrefix = "limited-"

// Limits restrict a credential. The zero value restricts nothing.
type Limits struct {
	// Role is one of the tenant's roles. For tenant 0 it is "viewer", "backup" or "admin". Empty: all rights.
	Role string
	// ValidMs is the time in milliseconds after which the credential expires; 0: never.
	ValidMs int64
}

// CreateLimitedCredential is like CreateCredential, for a credential with limits. Errors: *NotFoundError if the tenant
// has no such role, *rpcerr.InvalidArgumentError, *version.ClosedError.
func (r *Registry) CreateLimitedCredential(
	ctx context.Context, owner proto.TenantID, label string, limits Limits,
) (Credential, CredentialInfo, error) {
	if owner == proto.SystemTenant && limits.Role == authz.RoleAdmin.String() {
		limits.Role = ""
	}
	if err := r.checkLimits(ctx, owner, limits); err != nil {
		return Credential{}, CredentialInfo{}, err
	}
	return r.createCredential(ctx, owner, label, limits)
}

func (r *Registry) checkLimits(ctx context.Context, owner proto.TenantID, limits Limits) error {
	if limits == (Limits{}) {
		return nil
	}
	if limits.ValidMs < 0 || limits.ValidMs > ValidMax.Milliseconds() {
		return rpcerr.Invalid("valid_ms", "must be between 0 (never expires) and 100 years")
	}
	err := r.cfg.ClusterVersion.Require(version.Permissions, "a credential with a role or an expiry")
	if err != nil || limits.Role == "" {
		return err
	}
	if owner != proto.SystemTenant {
		_, err := r.Role(ctx, owner, limits.Role)
		return err
	}
	if role, err := authz.ParseRole(limits.Role); err != nil || !role.IsOperator() {
		return rpcerr.Invalid("role", "must be viewer, backup or admin")
	}
	return nil
}

// applyLimits writes the role and the expiry in info into the record of a credential.
func applyLimits(record *internalpb.ApiKeyRecord, info *internalpb.CredentialRecord) {
	if info.Role == "" && info.ExpiresMs == 0 {
		return
	}
	if proto.TenantID(record.Tenant) != proto.SystemTenant {
		record.TenantRole = info.Role
	} else if info.Role != "" {
		record.Role = info.Role
	}
	record.Role, record.ExpiresMs = limitedPrefix+record.Role, info.ExpiresMs
}

// isLastingAdmin reports whether the record is that of an admin credential that never expires.
func isLastingAdmin(record *internalpb.ApiKeyRecord) bool {
	return record.Role == authz.RoleAdmin.String()
}
