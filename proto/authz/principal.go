package authz

import (
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// Role determines the permissions of a principal. The zero value permits nothing.
type Role byte

// The roles.
const (
	RoleTenant Role = 1 << iota // access to the data of its tenant
	RoleAdmin                   // manages the cluster, without access to tenants' data
)

func (r Role) String() string {
	switch r {
	case RoleTenant:
		return "tenant"
	case RoleAdmin:
		return "admin"
	}
	return "none"
}

// ParseRole parses the role of a stored credential: "tenant" or "admin".
func ParseRole(s string) (Role, error) {
	switch s {
	case "tenant":
		return RoleTenant, nil
	case "admin":
		return RoleAdmin, nil
	}
	return 0, fmt.Errorf("the credential has the unknown role %q", s)
}

// Principal is an authenticated caller. The zero value is not authenticated.
type Principal struct {
	tenant proto.TenantID
	role   Role
}

// NewPrincipal returns the principal of a caller. Call it only after checking the caller's credential. RoleTenant needs
// a tenant other than 0; RoleAdmin needs tenant 0 (I4).
func NewPrincipal(tenant proto.TenantID, role Role) (Principal, error) {
	switch role {
	case RoleTenant:
		if tenant == proto.SystemTenant || tenant > keys.MaxTenant {
			return Principal{}, fmt.Errorf("tenant %d cannot have the role %s", tenant, role)
		}
	case RoleAdmin:
		if tenant != proto.SystemTenant {
			return Principal{}, fmt.Errorf("tenant %d cannot have the role %s", tenant, role)
		}
	default:
		return Principal{}, fmt.Errorf("unknown role %d", role)
	}
	return Principal{tenant: tenant, role: role}, nil
}

// Tenant returns the tenant that the principal acts for; 0 for RoleAdmin.
func (p Principal) Tenant() proto.TenantID { return p.tenant }

// Role returns the principal's role.
func (p Principal) Role() Role { return p.role }

func (p Principal) String() string { return fmt.Sprintf("%s of tenant %d", p.role, p.tenant) }

// DeniedError means that the principal may not make a call. The call had no effect. Its gRPC code is PermissionDenied.
type DeniedError struct {
	Method string
	Reason string
}

func (e *DeniedError) Error() string { return fmt.Sprintf("%s: %s", e.Method, e.Reason) }

// GRPCStatus returns the error's gRPC status.
func (e *DeniedError) GRPCStatus() *status.Status {
	return status.New(codes.PermissionDenied, e.Error())
}
