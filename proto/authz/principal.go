package authz

import (
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/keys"
)

// Role determines the permissions of a principal. The zero value permits nothing.
type Role byte

// The roles.
const (
	RoleTenant Role = 1 << iota // access to the data of its tenant
	RoleAdmin                   // manages the cluster, without access to tenants' data
	RoleViewer                  // may call those methods of RoleAdmin that change nothing
	RoleBackup                  // for backup jobs; has the rights of RoleViewer, and reads sealed frames
)

// IsOperator reports whether r is a role of those who run the cluster. They belong to the system tenant.
func (r Role) IsOperator() bool { return r == RoleAdmin || r == RoleViewer || r == RoleBackup }

func (r Role) String() string {
	switch r {
	case RoleTenant:
		return "tenant"
	case RoleAdmin:
		return "admin"
	case RoleViewer:
		return "viewer"
	case RoleBackup:
		return "backup"
	}
	return "none"
}

// ParseRole is the inverse of Role.String.
func ParseRole(s string) (Role, error) {
	for _, r := range []Role{RoleTenant, RoleAdmin, RoleViewer, RoleBackup} {
		if s == r.String() {
			return r, nil
		}
	}
	return 0, fmt.Errorf("the credential has the unknown role %q", s)
}

// Principal is an authenticated caller. The zero value is not authenticated.
type Principal struct {
	tenant      proto.TenantID
	role        Role
	policy      *Policy // only with RoleTenant; nil: all rights within the tenant
	subject     string  // the claim "sub" of the caller's token
	subjectOnly bool    // see OnlyFor

	historyFrom uint64
	swapped     bool
	generation  uint64
	elsewhere   bool
	branch      branch.Branch
}

// NewPrincipal returns the principal of a caller. Call it only after checking the caller's credential. RoleTenant needs
// a tenant other than 0; the other roles need tenant 0 (I4).
func NewPrincipal(tenant proto.TenantID, role Role) (Principal, error) {
	switch role {
	case RoleTenant:
		if tenant == proto.SystemTenant || tenant > keys.MaxTenant {
			return Principal{}, fmt.Errorf("tenant %d cannot have the role %s", tenant, role)
		}
	case RoleAdmin, RoleViewer, RoleBackup:
		if tenant != proto.SystemTenant {
			return Principal{}, fmt.Errorf("tenant %d cannot have the role %s", tenant, role)
		}
	default:
		return Principal{}, fmt.Errorf("unknown role %d", role)
	}
	return Principal{tenant: tenant, role: role}, nil
}

// Restrict returns a principal of p's tenant that may do only what the policy permits. p must have RoleTenant;
// otherwise the result permits nothing.
func (p Principal) Restrict(policy *Policy) Principal {
	if p.role != RoleTenant || policy == nil {
		return Principal{}
	}
	p.policy = policy
	return p
}

// WithHistoryFrom returns p for a tenant whose history begins at a timestamp, as that of a restored tenant does.
func (p Principal) WithHistoryFrom(ts uint64) Principal {
	p.historyFrom = ts
	return p
}

// HistoryFrom returns the timestamp before which the principal may not read; 0: there is none.
func (p Principal) HistoryFrom() uint64 { return p.historyFrom }

// WithSwapped returns p for a tenant that has swapped its credentials with another in a replacement, or has not.
func (p Principal) WithSwapped(swapped bool) Principal {
	p.swapped = swapped
	return p
}

// Inherits reports whether the principal's tenant has got its data or its credentials from another tenant. Its clients
// may then hold positions in that tenant's history.
func (p Principal) Inherits() bool { return p.historyFrom != 0 || p.swapped }

// WithGeneration returns p for a tenant that is paired with another cluster.
func (p Principal) WithGeneration(generation uint64) Principal {
	p.generation = generation
	return p
}

// Generation returns the number that each switch and promotion of the principal's tenant raises, or 0 if it is unpaired.
func (p Principal) Generation() uint64 { return p.generation }

// WithBranch returns p for a tenant whose history is in the given branch. elsewhere is true if another cluster serves it.
func (p Principal) WithBranch(b branch.Branch, elsewhere bool) Principal {
	p.branch, p.elsewhere = b, elsewhere
	return p
}

// Branch returns the present branch of the tenant's history.
func (p Principal) Branch() branch.Branch { return p.branch }

// Elsewhere reports whether another cluster served the tenant when its record was read. Such a principal must not be served
// after a promotion either, because it lacks the new branch.
func (p Principal) Elsewhere() bool { return p.elsewhere }

// Policy returns the policy that restricts the principal within its tenant, or nil if there is none.
func (p Principal) Policy() *Policy { return p.policy }

// Tenant returns the tenant that the principal acts for; 0 for an operator.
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

// RefusedError refuses a caller whose secret or signature is right, for instance because its credential has expired or
// its tenant is suspended. The caller sees only Err. Holder is for the audit log, and grants nothing.
type RefusedError struct {
	Holder Principal
	Err    error
}

func (e *RefusedError) Error() string { return e.Err.Error() }

func (e *RefusedError) Unwrap() error { return e.Err }
