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
