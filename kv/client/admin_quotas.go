package client

import (
	"context"
	"iter"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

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
