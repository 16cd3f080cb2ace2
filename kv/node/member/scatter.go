package member

import (
	"context"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ScatterRange implements admin.Planner.
func (c plannerClient) ScatterRange(ctx context.Context, req *internalpb.ScatterRangeRequest) (*internalpb.ScatterRangeResponse, error) {
	return ofNewDriver(ask(ctx, c.driver, internalpb.PlacementClient.ScatterRange, internalpb.PlacementServer.ScatterRange, req))
}

// ScatterRange implements internalpb.PlacementServer.
func (s *placementServer) ScatterRange(_ context.Context, req *internalpb.ScatterRangeRequest) (*internalpb.ScatterRangeResponse, error) {
	unfinished, err := s.driver.ScatterRange(req.RangeId)
	return &internalpb.ScatterRangeResponse{Unfinished: unfinished}, s.encodeError(err)
}
