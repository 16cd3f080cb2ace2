package clusterrecords

import (
	"context"
	"strings"

	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A job reads a day for the last time six hours after its end, which is just before that day's reports are added up. So the reports
// of a day travel in the first pages of the next one. Jobs pass sealed pages on, and need not know of this.

// reportsCursor begins the cursors within the reports, and usageCursor stands for the first page of usage.
const reportsCursor, usageCursor = "report/", "usage"

// Reports has the days of the tenants' service reports. *report.Copier implements it.
type Reports interface {
	// ReadDay is like usage.ReadDay, but leaves NextDay 0.
	ReadDay(ctx context.Context, day uint32, names []string, cursor []byte) (usage.DayPage, error)
	// FirstDayFrom returns the first day with reports that is not before the given one.
	FirstDayFrom(ctx context.Context, day uint32) (first uint32, found bool, err error)
	// Generation changes when a day's reports have appeared after the end of the next day.
	Generation(context.Context) (uint64, error)
	// Load stores the items of a page from another cluster.
	Load(context.Context, []*vipkvpb.Item) error
}

// readDay reads one page of reports or of usage, and enters its items into records.
func (s *Service) readDay(ctx context.Context, req *vipkvpb.ReadClusterRecordsRequest, records *internalpb.ClusterRecords) (usage.DayPage, error) {
	cursor, withReports := req.Cursor, s.ClusterVersion.Open(version.Outcomes)
	if string(cursor) == usageCursor {
		cursor = nil
	} else if withReports && len(cursor) == 0 || strings.HasPrefix(string(cursor), reportsCursor) {
		page, err := s.Reports.ReadDay(ctx, req.UsageDay-1, req.Tenants, cursor)
		if records.Reports = page.Items; len(page.Cursor) == 0 {
			page.Cursor = []byte(usageCursor)
		}
		return page, err
	}
	page, err := usage.ReadDay(ctx, s.Usage, req.UsageDay, req.Tenants, cursor)
	if records.Usage = page.Items; err != nil || len(page.Cursor) > 0 || !withReports {
		return page, err
	}
	day, found, err := s.Reports.FirstDayFrom(ctx, req.UsageDay)
	if found && (page.NextDay == 0 || day+1 < page.NextDay) {
		page.NextDay = day + 1
	}
	return page, err
}
