package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	eventsPageMax = 1000
	eventsPoll    = 500 * time.Millisecond
)

// ListEvents returns one page of the events that say what has moved, when and why.
func (a *Admin) ListEvents(ctx context.Context, req *vipkvpb.ListEventsRequest) (*vipkvpb.ListEventsResponse, error) {
	page, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListEvents, req, call{name: "list events"})
	// A node that knows these filters gives each event a severity. An older one ignores them.
	if err == nil && (req.GetSeverity() != "" || req.GetTenant() != "") && len(page.Events) > 0 && page.Events[0].Severity == "" {
		return nil, status.Error(codes.Unimplemented, "list events: the node is too old to filter by severity or tenant")
	}
	return page, err
}

// LatestEvents returns the newest count events that match the filters in req, oldest first. A count of 0 means all.
// With lastSeq as its AfterSeq, FollowEvents continues without a gap.
func (a *Admin) LatestEvents(
	ctx context.Context, req *vipkvpb.ListEventsRequest, count int,
) (events []*vipkvpb.ClusterEvent, lastSeq uint64, err error) {
	req = gproto.CloneOf(req)
	req.Reverse, req.Limit = true, eventsPageMax
	for first := true; ; first = false {
		if count > 0 {
			req.Limit = uint32(min(count-len(events), eventsPageMax))
		}
		page, err := a.ListEvents(ctx, req)
		if err != nil {
			return nil, 0, err
		}
		if first {
			lastSeq = page.LastSeq
		}
		events = append(events, page.Events...)
		if !page.More || count > 0 && len(events) >= count {
			slices.Reverse(events)
			return events, lastSeq, nil
		}
		req.BeforeSeq = page.Position
	}
}

// FollowEvents calls f for each event after req.AfterSeq that matches the filters in req, in order, and waits for new
// ones. It returns the first error of f, of a call, or of ctx.
func (a *Admin) FollowEvents(
	ctx context.Context, req *vipkvpb.ListEventsRequest, f func(*vipkvpb.ClusterEvent) error,
) error {
	req = gproto.CloneOf(req)
	req.Reverse, req.BeforeSeq, req.Limit = false, 0, eventsPageMax
	for {
		page, err := a.ListEvents(ctx, req)
		if err != nil {
			return err
		}
		for _, e := range page.Events {
			if err := f(e); err != nil {
				return err
			}
		}
		req.AfterSeq = max(req.AfterSeq, page.Position)
		if !page.More {
			if err := (wait.Real{}).Sleep(ctx, eventsPoll); err != nil {
				return err
			}
		}
	}
}

// KeyMap returns how the load has lain on the keys over time.
func (a *Admin) KeyMap(ctx context.Context, req *vipkvpb.KeyMapRequest) (*vipkvpb.KeyMapResponse, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.KeyMap, req, call{name: "key map"})
}

// ListTenantUse returns one page of tenants, with their quotas and what they use now.
func (a *Admin) ListTenantUse(
	ctx context.Context, req *vipkvpb.ListTenantUseRequest,
) (*vipkvpb.ListTenantUseResponse, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.ListTenantUse, req, call{name: "list what tenants use"})
}

// VerifyRange compares the replicas of the range that holds a key, which includes its tenant's prefix, as
// RangeInfo.Start does. A replica that differs from a majority is quarantined and replaced. To compare all ranges, begin
// with an empty key, and continue with the result's End until that is empty. Repeating the call is harmless.
func (a *Admin) VerifyRange(ctx context.Context, key []byte) (*vipkvpb.Verification, error) {
	return a.VerifyRangeWith(ctx, &vipkvpb.VerifyRangeRequest{Key: key})
}

// VerifyRangeWith is VerifyRange for a request.
func (a *Admin) VerifyRangeWith(ctx context.Context, req *vipkvpb.VerifyRangeRequest) (*vipkvpb.Verification, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.VerifyRange, req, call{name: "verify range", extraTime: time.Minute})
}

// ConfirmRecovery resumes the tenants that a recovery, or a restore with credentials, has suspended. Revoke lost revocations
// again first. Repeating the call is harmless.
func (a *Admin) ConfirmRecovery(ctx context.Context) (*vipkvpb.ConfirmRecoveryResponse, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.ConfirmRecovery, &vipkvpb.ConfirmRecoveryRequest{},
		call{name: "confirm the recovery", writes: true, extraTime: time.Minute})
}
