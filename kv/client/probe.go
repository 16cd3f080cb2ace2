package client

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/readiness"
	"github.com/vipkv/vipkv/proto/wait"
)

// EndpointState is what Probe found at one endpoint.
type EndpointState struct {
	Endpoint string
	// Err is the reason why no node answered. If it is set, the following fields are empty.
	Err error
	// Node is the id of the node that answered. It is 0 if the node's version is too old to describe itself; the
	// following fields are then empty.
	Node uint64
	// Ready is true if the node serves, and the placement driver has answered it within the last seconds.
	Ready bool
	// Nodes is the number of members that the node knows, and Unreached has the ids of those that do not answer it.
	Nodes     int
	Unreached []uint64
}

// Probe asks each of Options.Endpoints, once, for its node's own view of the cluster. It sends no credential, so unlike
// Admin.Status it works in a cluster that has lost its quorum. It returns when all endpoints have answered or failed, at
// the latest when ctx ends or after Options.Timeout.
func (c *Client) Probe(ctx context.Context) []EndpointState {
	ctx, cancel := c.opts.World.Wait.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	var states []EndpointState
	var probes []func()
	for i, addr := range c.opts.Endpoints {
		if slices.Index(c.opts.Endpoints, addr) == i {
			at := len(states)
			states = append(states, EndpointState{})
			probes = append(probes, func() { states[at] = c.probe(ctx, addr) })
		}
	}
	wait.All(c.opts.World.Wait, probes...)
	return states
}

func (c *Client) probe(ctx context.Context, addr string) EndpointState {
	_, conn, _, err := c.pool.pick([]string{addr}, "", map[string]int{addr: -1}) // the lowest count wins
	if err != nil {
		return EndpointState{Endpoint: addr, Err: err}
	}
	var trailers metadata.MD
	res, err := healthpb.NewHealthClient(conn).Check(ctx,
		&healthpb.HealthCheckRequest{Service: readiness.Service}, grpc.Trailer(&trailers))
	if code := status.Code(err); err != nil && code != codes.NotFound && code != codes.Unimplemented {
		return EndpointState{Endpoint: addr, Err: cmp.Or(c.pool.trustError(addr), err)}
	}
	report := readiness.FromTrailers(trailers)
	return EndpointState{Endpoint: addr, Node: report.Node, Nodes: report.Nodes, Unreached: report.Unreached,
		Ready: res.GetStatus() == healthpb.HealthCheckResponse_SERVING}
}
