package client

import (
	"context"
	"iter"
	"time"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Access returns the client's own tenant and role, and the spans of keys and streams that it may read.
func (c *Client) Access(ctx context.Context) (access *vipkvpb.Access, err error) {
	err = c.do(ctx, call{name: "get access", invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
		access, err = vipkvpb.NewAccountClient(conn).GetOwnAccess(ctx, &vipkvpb.GetOwnAccessRequest{}, opts...)
		return err
	}})
	return access, err
}

// Quota returns the quota of the client's own tenant, and what the tenant uses now. A role needs the action read
// on everything.
func (c *Client) Quota(ctx context.Context) (use *vipkvpb.TenantUse, err error) {
	err = c.do(ctx, call{name: "get quota", invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
		use, err = vipkvpb.NewAccountClient(conn).GetOwnQuota(ctx, &vipkvpb.GetOwnQuotaRequest{}, opts...)
		return err
	}})
	return use, err
}

// Eras says which copies of the client's tenant have appended its records. An export keeps that for its import. Older clusters
// return none. A role needs the same as for Quota.
func (c *Client) Eras(ctx context.Context) (eras []*vipkvpb.Era, err error) {
	err = c.do(ctx, call{name: "get eras", invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
		use, err := vipkvpb.NewAccountClient(conn).GetOwnQuota(ctx, &vipkvpb.GetOwnQuotaRequest{Eras: true, KnowsThreads: true}, opts...)
		eras = use.GetEras()
		return err
	}})
	return eras, err
}

// Usage is like Admin.Usage for the client's own tenant. A role needs the action read on everything.
func (c *Client) Usage(ctx context.Context, from, to time.Time) iter.Seq2[*vipkvpb.Usage, error] {
	return usageRows(from, to, func(r *vipkvpb.ListUsageRequest) (page *vipkvpb.ListUsageResponse, err error) {
		req := &vipkvpb.ListOwnUsageRequest{FromMs: r.FromMs, ToMs: r.ToMs, PageToken: r.PageToken}
		err = c.do(ctx, call{name: "list usage", invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			page, err = vipkvpb.NewAccountClient(conn).ListOwnUsage(ctx, req, opts...)
			return err
		}})
		return page, err
	})
}
