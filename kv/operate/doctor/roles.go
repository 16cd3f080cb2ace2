package doctor

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// checkRoles finds the stored prefixes that look like a list or a pattern, and are taken literally. In a deny, that
// leaves data open, and is a fault. In an allow, it only permits less, and gets a note.
func (r *Report) checkRoles(ctx context.Context, admin Admin) error {
	tenants, err := admin.ListTenants(ctx)
	if err != nil {
		return err
	}
	type result struct {
		roles []*vipkvpb.Role
		err   error
	}
	found := r.check("roles")
	for i, listed := range each(tenants, func(t *vipkvpb.Tenant) (listed result) {
		listed.roles, listed.err = admin.ListRoles(ctx, t.Name)
		return listed
	}) {
		switch status.Code(listed.err) {
		case codes.OK, codes.NotFound, codes.FailedPrecondition, codes.Unimplemented: // deleted, or a cluster without roles
		default:
			return listed.err
		}
		tenant := tenants[i].Name
		for _, role := range listed.roles {
			for _, text := range doubtfulPrefixes(role.Deny) {
				found(fmt.Sprintf("Set the role again, with a --deny for each prefix. If the prefix is meant as it is, "+
					"use vipkv doctor --ignore roles. Command: vipkv tenant role show %s %s", tenant, role.Name),
					"role %s of tenant %s denies only the names that begin with %s", role.Name, tenant, text)
			}
			for _, text := range doubtfulPrefixes(role.Allow) {
				r.Note("role %s of tenant %s allows the names that begin with %s", role.Name, tenant, text)
			}
		}
	}
	return nil
}

// doubtfulPrefixes returns each doubtful prefix of the grants once, with the reason.
func doubtfulPrefixes(grants []*vipkvpb.Grant) (texts []string) {
	for _, g := range grants {
		if doubt := input.PrefixDoubt(string(g.Prefix)); doubt != "" {
			if text := fmt.Sprintf("%q: %s", g.Prefix, doubt); !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
		}
	}
	return texts
}
