package clienttest

import (
	"context"
	"errors"
	"path"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// interceptor returns the interceptor of node i for unary calls. It runs before admission, so Faults also see the calls
// whose credential is refused, and their errors reach the client unchanged.
func (c *Cluster) interceptor(i int) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
		end, err := c.begin(ctx, i, info.FullMethod, req)
		if err != nil {
			return nil, err
		}
		res, err := c.execute(ctx, info.FullMethod, req.(proto.Message))
		if err := end(); err != nil {
			return nil, err
		}
		return res, err
	}
}

// begin records a call on node i, and runs the Fault of Before. It returns NotLeader if the node is not the leader and
// forwarding is off (see Lead). end runs the Fault of After. All errors are encoded for the client.
func (c *Cluster) begin(ctx context.Context, i int, fullMethod string, req any) (end func() error, err error) {
	call := Call{Node: i, Method: path.Base(fullMethod), Request: req}
	if outerMethod, _ := grpc.Method(ctx); strings.HasPrefix(outerMethod, pipeService) {
		call.Piped = true
	}
	if r, ok := req.(interface{ GetRequestId() *vipkvpb.RequestId }); ok {
		call.RequestID = string(r.GetRequestId().GetId())
	}
	c.mu.Lock()
	c.mu.calls = append(c.mu.calls, call)
	before, after := c.mu.before, c.mu.after
	refuse := !c.mu.forward && i != c.mu.leader && call.Method != "Locate" && !strings.Contains(fullMethod, "Admin")
	leaderAddr := c.addrs[c.mu.leader]
	c.mu.Unlock()
	if err := before.run(ctx, call); err != nil {
		return nil, err
	}
	if refuse {
		return nil, rpcerr.Encode(&rpcerr.NotLeaderError{
			NotLeader: &vipkvpb.NotLeader{RangeId: rangeID, LeaderEndpoint: leaderAddr}})
	}
	return func() error { return after.run(ctx, call) }, nil
}

func (f Fault) run(ctx context.Context, call Call) error {
	if f == nil {
		return nil
	}
	wait.WillBlock(ctx) // f may, and reads share a goroutine until then
	return rpcerr.Encode(f(ctx, call))
}

// execute passes a call to the services, and applies AfterAppend and ShowLocks to the answer.
func (c *Cluster) execute(ctx context.Context, fullMethod string, req proto.Message) (proto.Message, error) {
	if !c.enter() {
		return nil, errStopped
	}
	defer c.executing.Done()
	switch r := req.(type) {
	case *vipkvpb.BatchAppendRequest:
		return c.batchAppend(ctx, r)
	case *vipkvpb.VersionsRequest:
		return c.versions(ctx, r)
	case *vipkvpb.LocksRequest:
		return c.locks(ctx, r)
	}
	return c.services.Call(ctx, fullMethod, req)
}

// batchAppend executes the appends one by one if AfterAppend has set a function, which may end the call between them.
func (c *Cluster) batchAppend(ctx context.Context, r *vipkvpb.BatchAppendRequest) (proto.Message, error) {
	c.mu.Lock()
	after := c.mu.afterAppend
	c.mu.Unlock()
	if after == nil {
		return c.services.Call(ctx, vipkvpb.Streams_BatchAppend_FullMethodName, r)
	}
	res, single := &vipkvpb.BatchAppendResponse{}, proto.CloneOf(r)
	for i, a := range r.Appends {
		single.Appends = r.Appends[i : i+1]
		answer, err := c.services.Call(ctx, vipkvpb.Streams_BatchAppend_FullMethodName, single)
		if err != nil {
			return nil, err
		}
		outcome, err := answer.(*vipkvpb.BatchAppendResponse).Outcomes[0], after(string(a.Stream))
		if refusal, ok := errors.AsType[rpcerr.Error](err); ok {
			outcome = &vipkvpb.AppendOutcome{Error: refusal.Detail()}
		} else if err != nil {
			return nil, rpcerr.Encode(err)
		}
		res.Outcomes = append(res.Outcomes, outcome)
	}
	return res, nil
}
