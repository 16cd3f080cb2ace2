package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// answerTimeout is how long a node may take to answer. It is below the time limit of a client's attempt.
	answerTimeout = 800 * time.Millisecond
	// settleMs is how long after the end of a step all nodes are expected to have stored it.
	settleMs  = 500
	pointsMax = 360
	listMax   = 1000
)

// Server merges the figures of all nodes. It implements vipkvpb.MonitorServer.
type Server struct {
	vipkvpb.UnimplementedMonitorServer
	Local   *Monitor
	Reports *report.Reader
	// Others returns the other members, each with a function that connects to it.
	Others func() map[proto.NodeID]func() (grpc.ClientConnInterface, error)
}

// Steps implements internalpb.FiguresServer.
func (m *Monitor) Steps(_ context.Context, req *internalpb.StepsRequest) (*internalpb.StepsResponse, error) {
	if req.StepMs < stepMs || req.Count > pointsMax || req.StartMs < -2*windowMaxMs {
		return nil, status.Error(codes.InvalidArgument, "the steps are too short, too many or too early")
	}
	resp, err := m.historyOf(req.CopyOf).read(req)
	if err == nil {
		resp.Copies = m.copies.newest()
	}
	return resp, err
}

// ask calls local on this node and remote on the others, all at once. If only is not 0, it asks just that node.
func ask[T any](
	ctx context.Context, s *Server, only uint64,
	local func(context.Context) (T, error), remote func(context.Context, internalpb.FiguresClient) (T, error),
) (answers map[uint64]T, silent []*vipkvpb.SilentNode, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	calls := map[uint64]func() (T, error){uint64(s.Local.cfg.Node): func() (T, error) { return local(ctx) }}
	for id, connect := range s.Others() {
		calls[uint64(id)] = func() (none T, _ error) {
			conn, err := connect()
			if err != nil {
				return none, err
			}
			return remote(ctx, internalpb.NewFiguresClient(conn))
		}
	}
	if only != 0 {
		if calls[only] == nil {
			return nil, nil, status.Errorf(codes.NotFound, "node %d is not a member; `vipkv node list` shows them", only)
		}
		calls = map[uint64]func() (T, error){only: calls[only]}
	}
	var mu sync.Mutex
	var all sync.WaitGroup
	answers = map[uint64]T{}
	for id, call := range calls {
		all.Go(func() {
			answer, err := call()
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				answers[id] = answer
			} else {
				silent = append(silent, &vipkvpb.SilentNode{NodeId: id, Reason: reasonOf(err)})
			}
		})
	}
	all.Wait()
	slices.SortFunc(silent, func(a, b *vipkvpb.SilentNode) int { return cmp.Compare(a.NodeId, b.NodeId) })
	return answers, silent, nil
}

func reasonOf(err error) string {
	switch code := status.Code(err); {
	case code == codes.Unimplemented:
		return "it runs an older build"
	case code == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("it did not answer within %v", answerTimeout)
	}
	return status.Convert(err).Message()
}

// stepsWithCopies is like steps, and reads the figures of a node that does not answer, or has left, from the newest copy.
func (s *Server) stepsWithCopies(
	ctx context.Context, only uint64, req *internalpb.StepsRequest,
) (map[uint64]*internalpb.StepsResponse, []*vipkvpb.SilentNode, error) {
	answers, silent, err := s.steps(ctx, only, req)
	if err == nil && only != 0 && len(silent) > 0 { // any other node may have the copy
		answers, _, err = s.steps(ctx, 0, req)
	}
	if err != nil {
		return nil, nil, err
	}
	holders := map[uint64]uint64{}
	for holder, answer := range answers {
		for id, newestMs := range answer.Copies {
			if answers[id] == nil && (only == 0 || id == only) && newestMs >= req.StartMs &&
				newestMs > answers[holders[id]].GetCopies()[id] {
				holders[id] = holder
			}
		}
	}
	for id, holder := range holders {
		ofCopy := gproto.CloneOf(req)
		ofCopy.CopyOf = id
		if copied, _, _ := s.steps(ctx, holder, ofCopy); copied[holder] != nil { // otherwise the node's past is a gap
			answers[id] = copied[holder]
		}
	}
	maps.DeleteFunc(answers, func(id uint64, _ *internalpb.StepsResponse) bool { return only != 0 && id != only })
	return answers, silent, nil
}

func (s *Server) steps(
	ctx context.Context, only uint64, req *internalpb.StepsRequest,
) (map[uint64]*internalpb.StepsResponse, []*vipkvpb.SilentNode, error) {
	return ask(ctx, s, only, func(ctx context.Context) (*internalpb.StepsResponse, error) { return s.Local.Steps(ctx, req) },
		func(ctx context.Context, c internalpb.FiguresClient) (*internalpb.StepsResponse, error) {
			resp, err := c.Steps(ctx, req)
			if err != nil {
				return nil, err
			}
			return resp, checkSteps(req, resp)
		})
}

// checkSteps checks another node's answer, so that the code that merges it need not.
func checkSteps(req *internalpb.StepsRequest, resp *internalpb.StepsResponse) error {
	ok := len(resp.Steps) == int(req.Count)
	for _, step := range resp.Steps {
		err := eachTally(step.Tallies, func(id uint32, _ *tally) { ok = ok && (req.Tenants || int(id) < len(resp.Latencies)) })
		ok = ok && err == nil && len(step.Values) == len(resp.Values)
	}
	if !ok {
		return errMalformed
	}
	return nil
}

// stepsFor divides a window that ends now into at most the given number of steps. By the minute, the last step
// includes the minute in progress.
func stepsFor(nowMs, windowMs int64, points uint32, byMinute bool) *internalpb.StepsRequest {
	up := func(a, b int64) int64 { return (a + b - 1) / b }
	unit, end := int64(stepMs), (nowMs-settleMs)/stepMs*stepMs
	if byMinute {
		unit, end = minuteMs, up(end, minuteMs)*minuteMs
	}
	step := up(up(windowMs, unit), int64(points)) * unit
	count := up(windowMs, step)
	return &internalpb.StepsRequest{StartMs: end - count*step, StepMs: step, Count: uint32(count), ByMinute: byMinute}
}

func checkWindow(ms int64) error {
	if ms < 0 || ms > windowMaxMs {
		return rpcerr.Invalid("window_ms", "must be between 0 and 6 hours, for which a node keeps its figures")
	}
	return nil
}

func checkAtMost(field string, n, limit int) error {
	if n > limit {
		return rpcerr.Invalid(field, fmt.Sprintf("must be at most %d", limit))
	}
	return nil
}

// GetFigures implements vipkvpb.MonitorServer.
func (s *Server) GetFigures(ctx context.Context, req *vipkvpb.GetFiguresRequest) (*vipkvpb.GetFiguresResponse, error) {
	if err := cmp.Or(checkWindow(req.WindowMs), checkAtMost("points", int(req.Points), pointsMax)); err != nil {
		return nil, err
	}
	window := cmp.Or(req.WindowMs, recentWindowMs)
	steps := stepsFor(s.Local.cfg.NowMs(), window, cmp.Or(req.Points, 120), window > recentWindowMs)
	if req.TenantId != 0 {
		steps.Tenants, steps.TenantIds = true, []uint32{req.TenantId}
	}
	answers, silent, err := s.stepsWithCopies(ctx, req.NodeId, steps)
	if err != nil {
		return nil, err
	}
	resp := &vipkvpb.GetFiguresResponse{StartMs: steps.StartMs, StepMs: steps.StepMs, Points: steps.Count, Silent: silent}
	all := newChart(steps)
	for _, answer := range answers {
		all.add(answer)
	}
	all.appendTo(resp, 0)
	if req.ByNode {
		for _, id := range slices.Sorted(maps.Keys(answers)) {
			one := newChart(steps)
			one.add(answers[id])
			one.appendTo(resp, id)
		}
	}
	return resp, nil
}

// ListTenantFigures implements vipkvpb.MonitorServer.
func (s *Server) ListTenantFigures(
	ctx context.Context, req *vipkvpb.ListTenantFiguresRequest,
) (*vipkvpb.ListTenantFiguresResponse, error) {
	if err := cmp.Or(checkWindow(req.WindowMs), checkAtMost("limit", int(req.Limit), listMax),
		checkAtMost("tenant_ids", len(req.TenantIds), listMax)); err != nil {
		return nil, err
	}
	window := cmp.Or(req.WindowMs, minuteMs)
	// With thousands of active tenants, only the steps of a minute have room for all of them.
	byMinute := window > recentWindowMs || s.Local.history.recentIsPartial()
	if byMinute {
		window += minuteMs // the minute in progress may have just begun
	}
	steps := stepsFor(s.Local.cfg.NowMs(), window, 1, byMinute)
	steps.Tenants, steps.TenantIds = true, req.TenantIds
	answers, silent, err := s.steps(ctx, 0, steps)
	if err != nil {
		return nil, err
	}
	resp, tenants := &vipkvpb.ListTenantFiguresResponse{Silent: silent}, tallies[uint32]{}
	var measuredMs int64 = 1
	for _, answer := range answers {
		resp.Partial, measuredMs = resp.Partial || answer.Partial, max(measuredMs, answer.Steps[0].MeasuredMs)
		_ = eachTally(answer.Steps[0].Tallies, func(id uint32, t *tally) { tenants.of(id).add(t) }) // see checkSteps
	}
	ids := busiestFirst(tenants)
	resp.Active = uint32(len(ids))
	for _, id := range ids[:min(len(ids), int(cmp.Or(req.Limit, 100)))] {
		t := tenants[id]
		resp.Tenants = append(resp.Tenants, &vipkvpb.TenantFigures{TenantId: id, Latency: t.Summary(false),
			CallsPerSecond: rate(t.calls, measuredMs), ErrorsPerSecond: rate(t.errors, measuredMs),
			ThrottledPerSecond: rate(t.throttled, measuredMs)})
	}
	return resp, nil
}

// ListSlowCalls implements vipkvpb.MonitorServer.
func (s *Server) ListSlowCalls(ctx context.Context, req *vipkvpb.ListSlowCallsRequest) (*vipkvpb.ListSlowCallsResponse, error) {
	if err := checkAtMost("limit", int(req.Limit), listMax); err != nil {
		return nil, err
	}
	req.Limit = cmp.Or(req.Limit, 100)
	answers, silent, err := ask(ctx, s, req.NodeId,
		func(ctx context.Context) (*vipkvpb.ListSlowCallsResponse, error) { return s.Local.SlowCalls(ctx, req) },
		func(ctx context.Context, c internalpb.FiguresClient) (*vipkvpb.ListSlowCallsResponse, error) {
			return c.SlowCalls(ctx, req)
		})
	if err != nil {
		return nil, err
	}
	return &vipkvpb.ListSlowCallsResponse{Calls: newestCalls(answers, req.Limit), Silent: silent,
		ThresholdUs: uint64(slowThreshold.Microseconds())}, nil
}
