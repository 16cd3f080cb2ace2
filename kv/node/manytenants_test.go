package node_test

import (
	"fmt"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// One client serves many tenants and an administrator. Each call sees its own tenant's data, and lists come in pages.
func TestOneClientForManyTenants(t *testing.T) {
	c := newCluster(t, 1)
	ctx, admin := t.Context(), c.admin.Admin()
	credentials := make([]string, 50)
	var all errgroup.Group
	for i := range credentials {
		all.Go(func() (err error) {
			name := fmt.Sprint("t", i)
			if _, credentials[i], err = admin.CreateTenant(ctx, name); err != nil {
				return err
			}
			for range 10 {
				cl := c.admin.WithCredential(credentials[i])
				if _, err := cl.Put(ctx, []byte("k"), []byte(name), client.PutOptions{}); err != nil {
					return err
				}
				if got, err := cl.Get(ctx, []byte("k")); err != nil || string(got.Value) != name {
					return fmt.Errorf("%s reads %v, %v", name, got, err)
				}
			}
			return nil
		})
	}
	c.must(all.Wait())
	if _, err := c.admin.WithCredential(credentials[0]).Admin().ListTenants(ctx); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a tenant lists the tenants: %v", err)
	}

	var ids []uint32
	for after, more := uint32(0), true; more; after = ids[len(ids)-1] {
		var page []*vipkvpb.Tenant
		var err error
		page, more, err = admin.ListTenantsAfter(ctx, after, 7)
		c.must(err)
		for _, tenant := range page {
			if ids = append(ids, tenant.Id); tenant.Credentials != 1 || len(page) > 7 {
				t.Errorf("a page of %d has %v", len(page), tenant)
			}
		}
	}
	if len(ids) != 50 || !slices.IsSorted(ids) || len(slices.Compact(ids)) != 50 {
		t.Errorf("the pages have %v", ids)
	}

	owner := client.Owner{Tenant: "t0"}
	for range 4 {
		_, err := admin.CreateCredential(ctx, owner, "")
		c.must(err)
	}
	second, err := admin.CreateCredential(ctx, client.Owner{Admin: true}, "")
	c.must(err)
	asAdmin := metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+second.Credential)
	raw, req, seen := vipkvpb.NewAdminClient(c.dial()), &vipkvpb.ListCredentialsRequest{Tenant: "t0", Limit: 2}, map[string]bool{}
	for _, want := range []int{2, 2, 1} {
		res, err := raw.ListCredentials(asAdmin, req)
		if err != nil || len(res.Credentials) != want || res.More != (want == 2) {
			t.Fatalf("%v, %v", res, err)
		}
		for _, credential := range res.Credentials {
			req.AfterId, seen[credential.Id] = credential.Id, true
		}
	}
	if len(seen) != 5 {
		t.Errorf("the pages have %v", seen)
	}
	c.must(admin.RevokeCredential(ctx, owner, req.AfterId)) // needs the caller's own credential, not the pipe's
}
