package tenant

import (
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// RolesMax bounds the roles of one tenant, so that their list fits into one answer. Calls of SetRole that race can each
// add one more.
const RolesMax = 256

// ActiveID returns the id of the named tenant, which may be suspended. Errors: *rpcerr.InvalidArgumentError,
// *NotFoundError, *DeletingError. The Eraser waits longer than any request lasts, so it finds the records that the
// caller writes for this id.
func (r *Registry) ActiveID(ctx context.Context, name string) (proto.TenantID, error) {
	if name == "" {
		return 0, rpcerr.Invalid("tenant", "is empty")
	}
	return r.OwnerOf(ctx, name, false)
}

// SetRole creates a role of a tenant, or replaces all its grants. Within 5 seconds the change holds for all credentials
// and tokens that name the role. Errors: *rpcerr.InvalidArgumentError, *rpcerr.TooLargeError, *version.ClosedError.
func (r *Registry) SetRole(ctx context.Context, t proto.TenantID, role *vipkvpb.Role) error {
	if err := checkRoleName(role.GetName()); err != nil {
		return err
	}
	if _, err := authz.Compile(role); err != nil {
		return err
	}
	if err := r.cfg.ClusterVersion.Require(version.Permissions, "a role"); err != nil {
		return err
	}
	isMember := func(g *vipkvpb.Grant) bool { return g.Action == vipkvpb.Action_ACTION_MEMBER }
	if slices.ContainsFunc(slices.Concat(role.Allow, role.Deny), isMember) { // an older node could not compile the role
		if err := r.cfg.ClusterVersion.Require(version.Members, "the action member"); err != nil {
			return err
		}
	}
	roles, err := r.Roles(ctx, t)
	if err != nil {
		return err
	}
	if len(roles) >= RolesMax && !slices.ContainsFunc(roles, func(old *vipkvpb.Role) bool { return old.Name == role.Name }) {
		return rpcerr.TooLarge("number of roles", len(roles)+1, RolesMax)
	}
	m, err := putRecord(roleKey(t, role.Name), role)
	if err == nil {
		err = r.cfg.KV.Commit(ctx, nil, []Mutation{m})
	}
	if err != nil {
		return fmt.Errorf("set role %s: %w", role.Name, err)
	}
	return nil
}

func checkRoleName(name string) error {
	if CheckName(name) != nil {
		return rpcerr.Invalid("role", "its name "+nameRule)
	}
	return nil
}

// Role returns a role of a tenant, or *NotFoundError.
func (r *Registry) Role(ctx context.Context, t proto.TenantID, name string) (*vipkvpb.Role, error) {
	if err := checkRoleName(name); err != nil {
		return nil, err
	}
	role := new(vipkvpb.Role)
	version, err := getRecord(ctx, r.cfg.KV, roleKey(t, name), role)
	if err != nil {
		return nil, err
	}
	if version == 0 {
		return nil, &NotFoundError{What: fmt.Sprintf("role %q in this tenant; `vipkv tenant role set` makes it", name)}
	}
	return role, nil
}

// Roles returns the roles of a tenant, ordered by name.
func (r *Registry) Roles(ctx context.Context, t proto.TenantID) ([]*vipkvpb.Role, error) {
	return rolesOf(ctx, r.cfg.KV, t)
}

func rolesOf(ctx context.Context, kv SystemKV, t proto.TenantID) ([]*vipkvpb.Role, error) {
	items, err := kv.Scan(ctx, rolePrefixOf(t))
	if err != nil {
		return nil, fmt.Errorf("list roles of tenant %d: %w", t, err)
	}
	roles := make([]*vipkvpb.Role, len(items))
	for i, item := range items {
		roles[i] = new(vipkvpb.Role)
		if err := unmarshal(item, roles[i]); err != nil {
			return nil, err
		}
	}
	return roles, nil
}

// DeleteRole deletes a role, and returns how many credentials name it. Within 5 seconds these credentials and the
// role's tokens permit nothing, until a role with the name is set again. Errors: *NotFoundError.
func (r *Registry) DeleteRole(ctx context.Context, t proto.TenantID, name string) (credentials int, err error) {
	if _, err := r.Role(ctx, t, name); err != nil {
		return 0, err
	}
	list, err := r.Credentials(ctx, t)
	if err != nil {
		return 0, err
	}
	if err := r.cfg.KV.Commit(ctx, nil, []Mutation{{Key: roleKey(t, name), Delete: true}}); err != nil {
		return 0, fmt.Errorf("delete role %s: %w", name, err)
	}
	return len(slices.DeleteFunc(list, func(c CredentialInfo) bool { return c.Role != name })), nil
}
