package monitor

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/kv/activity/monitor/calllog"
	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ownCallsMax bounds a tenant's list, because every node works for it, and it costs one unit.
const ownCallsMax = 100

// CallLog merges the logged calls of all nodes. It implements vipkvpb.CallLogServer.
type CallLog struct {
	vipkvpb.UnimplementedCallLogServer
	Nodes *Server
}

// ListCalls implements vipkvpb.CallLogServer.
func (c *CallLog) ListCalls(ctx context.Context, req *vipkvpb.ListCallsRequest) (*vipkvpb.ListCallsResponse, error) {
	caller, limitMax := gateway.Principal(ctx), listMax
	if !caller.Role().IsOperator() {
		if req.TenantId != 0 {
			return nil, rpcerr.Invalid("tenant_id", "is only for operators; a tenant always gets its own calls")
		}
		req.TenantId, limitMax = uint32(caller.Tenant()), ownCallsMax
	}
	if req.Id != "" && callinfo.ParseID(req.Id) == 0 && !callinfo.IsTraceID(req.Id) {
		return nil, rpcerr.Invalid("id", "must be the 16 hexadecimal digits of a call, or the 32 of a trace")
	}
	if err := checkAtMost("limit", int(req.Limit), limitMax); err != nil {
		return nil, err
	}
	req.Limit = cmp.Or(req.Limit, ownCallsMax)
	answers, silent, err := ask(ctx, c.Nodes, 0,
		func(ctx context.Context) (*vipkvpb.ListCallsResponse, error) {
			return c.Nodes.Local.LoggedCalls(ctx, req)
		},
		func(ctx context.Context, node internalpb.FiguresClient) (*vipkvpb.ListCallsResponse, error) {
			return node.LoggedCalls(ctx, req)
		})
	if err != nil {
		return nil, err
	}
	if !caller.Role().IsOperator() {
		for _, node := range silent {
			node.Reason = "it did not answer" // the cause may have its address
		}
	}
	return &vipkvpb.ListCallsResponse{Calls: newestCalls(answers, req.Limit), Silent: silent}, nil
}

// newestCalls merges the answers of nodes.
func newestCalls[T interface{ GetCalls() []*vipkvpb.TimedCall }](answers map[uint64]T, limit uint32) (calls []*vipkvpb.TimedCall) {
	for _, answer := range answers {
		calls = append(calls, answer.GetCalls()...)
	}
	slices.SortStableFunc(calls, func(a, b *vipkvpb.TimedCall) int {
		return cmp.Or(cmp.Compare(b.TimeMs, a.TimeMs), cmp.Compare(a.NodeId, b.NodeId))
	})
	return calls[:min(len(calls), int(limit))]
}

// LoggedCalls implements internalpb.FiguresServer.
func (m *Monitor) LoggedCalls(ctx context.Context, req *vipkvpb.ListCallsRequest) (*vipkvpb.ListCallsResponse, error) {
	id := callinfo.ParseID(req.Id)
	calls, err := m.cfg.Calls.List(ctx, req.TenantId, int(req.Limit), func(key calllog.Key, e *calllog.Entry) bool {
		return (req.Id == "" || id != 0 && e.ID == id || e.TraceID == req.Id) && (!req.Failed || key.Code != codes.OK.String()) &&
			e.TimeMs >= req.SinceMs && (req.BeforeMs == 0 || e.TimeMs < req.BeforeMs)
	})
	return &vipkvpb.ListCallsResponse{Calls: calls}, err
}

// SlowCalls implements internalpb.FiguresServer.
func (m *Monitor) SlowCalls(ctx context.Context, req *vipkvpb.ListSlowCallsRequest) (*vipkvpb.ListSlowCallsResponse, error) {
	calls, err := m.cfg.Calls.List(ctx, req.TenantId, int(req.Limit), func(_ calllog.Key, e *calllog.Entry) bool {
		return e.Slow && e.TimeMs >= req.SinceMs && e.TookUs >= req.AtLeastUs
	})
	return &vipkvpb.ListSlowCallsResponse{Calls: calls}, err
}
