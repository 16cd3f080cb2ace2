package admin

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// advanceYearMax refuses a time in the wrong unit, because an advance cannot be undone.
const advanceYearMax = 2200

// leadLasts is how many times its size a lead lasts, because the cluster's time runs a tenth slower meanwhile.
const leadLasts = 10

// CorrectClock implements vipkvpb.AdminServer.
func (a *Admin) CorrectClock(ctx context.Context, req *vipkvpb.CorrectClockRequest) (*vipkvpb.CorrectClockResponse, error) {
	if req.AdvanceToMs < 0 || time.UnixMilli(req.AdvanceToMs).UTC().Year() > advanceYearMax {
		return nil, rpcerr.Invalid("advance_to_ms", "must lie between the years 1970 and 2200")
	}
	if req.AdvanceToMs != 0 {
		if err := a.ClusterVersion.Require(version.Corrections, "advancing the cluster's time"); err != nil {
			return nil, err
		}
	}
	return a.Cluster.CorrectClock(ctx, req)
}

// addLead adds the lead of the cluster's time to a status. It needs no action, so it is no problem.
func (a *Admin) addLead(s *vipkvpb.StatusResponse) {
	if a.Lead != nil {
		s.LeadMs, _ = a.Lead()
	}
	if lead := time.Duration(s.LeadMs) * time.Millisecond; lead > 0 {
		s.Warnings = append(s.Warnings, fmt.Sprintf("the cluster's time has a lead of %v over the calendar, which ends by itself in %v: "+
			"the times of new versions, records, events and backups lie that much in the future",
			lead.Round(time.Second), (lead*leadLasts).Round(time.Second)))
	}
}

// aheadError refuses to restore a moment that the cluster's time has not reached: later writes would get lower versions.
func aheadError(at proto.Timestamp, left time.Duration) error {
	return status.Errorf(codes.FailedPrecondition, "the moment lies ahead of this cluster's time: check the clocks, or wait %d s; "+
		"if the source's time was ahead, run vipkv cluster correct-clock --advance-to %s",
		left/time.Second+1, time.UnixMilli(at.Physical()+1000).UTC().Format(time.RFC3339))
}
