package tenants

import (
	"context"
	"iter"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A credential does not show whether it is an operator's or a tenant's. So the commands about quota and usage first ask
// as an operator, and after a denial for the credential's own tenant.

// ownQuota returns the quota of the credential's tenant, if err is a denial and name is empty or that tenant's.
// Otherwise it returns err.
func ownQuota(ctx context.Context, cl *client.Client, name string, err error) (*vipkvpb.TenantUse, error) {
	if status.Code(err) != codes.PermissionDenied {
		return nil, err
	}
	use, ownErr := cl.Quota(ctx)
	if ownErr == nil && name != "" && name != use.Tenant {
		return nil, err
	}
	return use, ownErr
}

// quotaOf returns the quota of new tenants, of the named tenant, or else of the credential's tenant.
func quotaOf(ctx context.Context, cl *client.Client, name string, forNew bool) (*vipkvpb.TenantUse, error) {
	if name == "" && !forNew {
		return cl.Quota(ctx)
	}
	use, err := cl.Admin().GetQuota(ctx, name)
	if err != nil && !forNew {
		return ownQuota(ctx, cl, name, err)
	}
	return use, err
}

// permittedUsage yields the usage of one tenant, or for the empty name that of all tenants that the credential may see.
func permittedUsage(ctx context.Context, cl *client.Client, name string, from, to time.Time) iter.Seq2[*vipkvpb.Usage, error] {
	return func(yield func(*vipkvpb.Usage, error) bool) {
		empty := true
		for row, err := range cl.Admin().Usage(ctx, name, from, to) {
			if err != nil && empty {
				if _, err = ownQuota(ctx, cl, name, err); err == nil {
					cl.Usage(ctx, from, to)(yield)
					return
				}
			}
			if empty = false; !yield(row, err) {
				return
			}
		}
		if empty && name != "" { // a misspelled name must not look like a bill of nothing
			if _, err := cl.Admin().GetTenant(ctx, name); err != nil {
				yield(nil, err)
			}
		}
	}
}
