package node

import (
	"context"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/vipkv/vipkv/proto/readiness"
)

// readinessServer adds the check of package readiness to the gRPC health service.
type readinessServer struct {
	healthpb.HealthServer
	node *Node
}

// Check implements healthpb.HealthServer. It needs no credential and no other node, so it also works without a quorum.
func (s readinessServer) Check(
	ctx context.Context, req *healthpb.HealthCheckRequest,
) (*healthpb.HealthCheckResponse, error) {
	if req.Service != readiness.Service {
		return s.HealthServer.Check(ctx, req)
	}
	report := readiness.Report{Node: uint64(s.node.id.Member.Node)}
	report.Nodes, report.Unreached = s.node.member.Reach()
	_ = grpc.SetTrailer(ctx, report.Trailers()) // fails only if the caller is gone
	resp := &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}
	if s.node.ready() == nil {
		resp.Status = healthpb.HealthCheckResponse_SERVING
	}
	return resp, nil
}
