package client

import (
	"cmp"
	"context"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// listPageItems is the size of the pages in which ListTenants and ListCredentials fetch their lists.
const listPageItems = 2000

// ListTenants returns all tenants, ordered by id. It fetches them in pages, so a tenant that is created or deleted
// meanwhile may be in the result or not.
func (a *Admin) ListTenants(ctx context.Context) (all []*vipkvpb.Tenant, err error) {
	for after := uint32(0); ; after = all[len(all)-1].Id {
		page, more, err := a.ListTenantsAfter(ctx, after, listPageItems)
		if err != nil {
			return nil, err
		}
		if all = append(all, page...); !more {
			return all, nil
		}
	}
}

// ListTenantsAfter returns a page of up to limit tenants whose ids are above afterID, ordered by id. A limit of 0 means
// all. If more is true, the page is not empty, and further tenants may follow its last one.
func (a *Admin) ListTenantsAfter(
	ctx context.Context, afterID, limit uint32,
) (page []*vipkvpb.Tenant, more bool, err error) {
	req := &vipkvpb.ListTenantsRequest{AfterId: afterID, Limit: limit}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListTenants, req, call{name: "list tenants"})
	// An older node ignores the request's fields, and returns all tenants.
	page = slices.DeleteFunc(res.GetTenants(), func(t *vipkvpb.Tenant) bool { return t.Id <= afterID })
	if limit > 0 && uint64(len(page)) > uint64(limit) {
		return page[:limit], true, err
	}
	return page, res.GetMore() && len(page) > 0, err
}

// ListCredentials returns descriptions of the owner's credentials, the oldest first. It fetches them in pages.
func (a *Admin) ListCredentials(ctx context.Context, owner Owner) (all []*vipkvpb.Credential, err error) {
	req := &vipkvpb.ListCredentialsRequest{Tenant: owner.Tenant, Admin: owner.Admin, Limit: listPageItems}
	for more := true; more; {
		res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListCredentials, req, call{name: "list credentials"})
		if err != nil {
			return nil, err
		}
		// An older node ignores the request's AfterId, and returns all credentials.
		page := slices.DeleteFunc(res.Credentials, func(c *vipkvpb.Credential) bool { return c.Id <= req.AfterId })
		if all, more = append(all, page...), res.More && len(page) > 0; more {
			req.AfterId = page[len(page)-1].Id
		}
	}
	slices.SortStableFunc(all, func(a, b *vipkvpb.Credential) int { return cmp.Compare(a.CreatedMs, b.CreatedMs) })
	return all, nil
}
