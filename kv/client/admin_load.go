package client

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// TopRanges returns the busiest ranges, the busiest first, and the load of each live node. A limit of 0 means 20, and
// one above 1000 is refused. The figures are as old as the setting load-interval.
func (a *Admin) TopRanges(ctx context.Context, limit uint32) (*vipkvpb.TopRangesResponse, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.TopRanges, &vipkvpb.TopRangesRequest{Limit: limit}, call{name: "top ranges"})
}

// Capacity returns for each pool how many nodes it has, and how many its load and its data need.
func (a *Admin) Capacity(ctx context.Context) ([]*vipkvpb.PoolCapacity, error) {
	resp, err := callAdmin(ctx, a, vipkvpb.AdminClient.Capacity, &vipkvpb.CapacityRequest{}, call{name: "capacity"})
	return resp.GetPools(), err
}
