package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// reportTime is how much longer than other calls an attempt at a report may take. A week has thousands of rows.
const reportTime = 5 * time.Second

// TenantReport returns a tenant's availability, latency and refusals. A nil period is the present month. Users and
// conversations appear under pseudonyms.
func (a *Admin) TenantReport(ctx context.Context, tenant string, period *vipkvpb.ReportPeriod) (report *vipkvpb.TenantReport, err error) {
	req := &vipkvpb.GetTenantReportRequest{Tenant: tenant, Period: period}
	err = a.c.do(ctx, call{name: "get report", extraTime: reportTime,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			report, err = vipkvpb.NewMonitorClient(conn).GetTenantReport(ctx, req, opts...)
			return err
		}})
	return report, err
}

// Report is like Admin.TenantReport for the client's own tenant, and also names the busiest users and conversations. A role
// needs the action read on everything.
func (c *Client) Report(ctx context.Context, period *vipkvpb.ReportPeriod) (report *vipkvpb.TenantReport, err error) {
	err = c.do(ctx, call{name: "get report", extraTime: reportTime,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			report, err = vipkvpb.NewAccountClient(conn).GetOwnReport(ctx, &vipkvpb.GetOwnReportRequest{Period: period}, opts...)
			return err
		}})
	return report, err
}
