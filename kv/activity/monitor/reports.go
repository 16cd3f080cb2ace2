package monitor

import (
	"context"
	"maps"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// GetTenantReport implements vipkvpb.MonitorServer.
func (s *Server) GetTenantReport(ctx context.Context, req *vipkvpb.GetTenantReportRequest) (*vipkvpb.TenantReport, error) {
	return s.Reports.Read(ctx, req.Tenant, req.Period)
}

// UnwrittenReports implements internalpb.FiguresServer.
func (m *Monitor) UnwrittenReports(_ context.Context, req *internalpb.UnwrittenReportsRequest) (*internalpb.UnwrittenReportsResponse, error) {
	return m.cfg.Reports.Unwritten(req), nil
}

// GatherReports is a report.Gather.
func (s *Server) GatherReports(ctx context.Context, req *internalpb.UnwrittenReportsRequest) (map[string]*internalpb.ReportRow, bool) {
	answers, silent, err := ask(ctx, s, 0,
		func(ctx context.Context) (*internalpb.UnwrittenReportsResponse, error) {
			return s.Local.UnwrittenReports(ctx, req)
		},
		func(ctx context.Context, c internalpb.FiguresClient) (*internalpb.UnwrittenReportsResponse, error) {
			return c.UnwrittenReports(ctx, req)
		})
	rows := map[string]*internalpb.ReportRow{}
	for _, answer := range answers {
		maps.Copy(rows, answer.Rows)
	}
	return rows, err == nil && len(silent) == 0
}
