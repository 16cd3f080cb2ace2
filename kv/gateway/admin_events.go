package gateway

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Events gives Admin access to the cluster's events.
type Events interface {
	// List returns one page of events.
	List(context.Context, *vipkvpb.ListEventsRequest) (*vipkvpb.ListEventsResponse, error)
}

// ListEvents implements vipkvpb.AdminServer.
func (a *Admin) ListEvents(ctx context.Context, req *vipkvpb.ListEventsRequest) (*vipkvpb.ListEventsResponse, error) {
	return a.Events.List(ctx, req)
}
