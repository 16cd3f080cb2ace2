package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/phase"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// callMonitor sends req to a method of the service Monitor.
func callMonitor[Request, Answer any](
	ctx context.Context, a *Admin, name string,
	method func(vipkvpb.MonitorClient, context.Context, Request, ...grpc.CallOption) (Answer, error), req Request,
) (res Answer, err error) {
	err = a.c.do(ctx, call{name: name, extraTime: time.Second, // the node may wait for a silent one
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = method(vipkvpb.NewMonitorClient(conn), ctx, req, opts...)
			return err
		}})
	return res, err
}

// Figures returns the rates, resources and latencies of up to six hours, merged over the nodes that answer.
func (a *Admin) Figures(ctx context.Context, req *vipkvpb.GetFiguresRequest) (*vipkvpb.GetFiguresResponse, error) {
	return callMonitor(ctx, a, "get figures", vipkvpb.MonitorClient.GetFigures, req)
}

// TenantFigures returns the calls, errors and latency of the active tenants, the busiest first.
func (a *Admin) TenantFigures(
	ctx context.Context, req *vipkvpb.ListTenantFiguresRequest,
) (*vipkvpb.ListTenantFiguresResponse, error) {
	return callMonitor(ctx, a, "list the figures of tenants", vipkvpb.MonitorClient.ListTenantFigures, req)
}

// SlowCalls returns the last slow calls of tenants, the newest first.
func (a *Admin) SlowCalls(ctx context.Context, req *vipkvpb.ListSlowCallsRequest) (*vipkvpb.ListSlowCallsResponse, error) {
	return callMonitor(ctx, a, "list slow calls", vipkvpb.MonitorClient.ListSlowCalls, req)
}

// Calls returns the failed and slow calls that the nodes have logged, the newest first. An operator gets those of all tenants.
// A tenant gets its own, and its role needs the action read on everything. See CallID.
func (c *Client) Calls(ctx context.Context, req *vipkvpb.ListCallsRequest) (res *vipkvpb.ListCallsResponse, err error) {
	err = c.do(ctx, call{name: "list calls", extraTime: time.Second, // the node may wait for a silent one
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewCallLogClient(conn).ListCalls(ctx, req, opts...)
			return err
		}})
	return res, err
}

// invokeTraced makes one attempt at op, and passes its phases to Options.OnTrace if the node sends them.
func (c *Client) invokeTraced(ctx context.Context, op call, conn connection, opts ...grpc.CallOption) error {
	var trailers metadata.MD
	err := op.invoke(metadata.AppendToOutgoingContext(ctx, phase.Header, "1"), conn, append(opts, grpc.Trailer(&trailers))...)
	for _, encoded := range trailers.Get(phase.Trailer) {
		if timed := new(vipkvpb.TimedCall); gproto.Unmarshal([]byte(encoded), timed) == nil {
			c.opts.OnTrace(timed)
		}
	}
	return err
}
