package member

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/phase"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file carries the reads of many ranges in one call (route.Router.TryAll). It drops their errors, because the router
// sends each failed command again by itself.

func (s *rangesServer) ExecuteAll(ctx context.Context, req *internalpb.ExecuteAllRequest) (*internalpb.ExecuteAllResponse, error) {
	commands := make([]*mvcc.Command, len(req.Commands))
	for i, encoded := range req.Commands {
		var err error
		if commands[i], err = decodeCommand(encoded); err != nil {
			return nil, rpcerr.Encode(err)
		}
	}
	out := &internalpb.ExecuteAllResponse{}
	for i, resp := range s.executeAll(ctx, commands) {
		answer, err := &internalpb.ExecuteResponse{}, error(nil)
		if resp != nil {
			s.noteLed(commands[i])
			if answer, err = encodeResponse(resp); err != nil {
				return nil, err
			}
		}
		out.Answers = append(out.Answers, answer)
	}
	return out, nil
}

// executeAll runs the commands. Most are answered from memory, but each may have to wake its range or wait for an intent.
func (s *rangesServer) executeAll(ctx context.Context, commands []*mvcc.Command) []*mvcc.Response {
	responses := make([]*mvcc.Response, len(commands))
	wait.AllInTurn(ctx, s.wait, len(commands), func(ctx context.Context, i int) {
		if resp, err := s.executor.Execute(ctx, commands[i]); err == nil {
			responses[i] = resp
		}
	})
	return responses
}

// executeAll is route.Config.ExecuteAll.
func (r *rangeClient) executeAll(ctx context.Context, store proto.StoreID, commands []*mvcc.Command) []*mvcc.Response {
	if store == r.self {
		return r.ranges.executeAll(ctx, commands)
	}
	conn, err := r.links.connectStore(store)
	req := &internalpb.ExecuteAllRequest{Commands: make([]*internalpb.ExecuteRequest, len(commands))}
	for i := 0; err == nil && i < len(commands); i++ {
		req.Commands[i], err = encodeCommand(commands[i])
	}
	if err != nil {
		return nil
	}
	times := phase.From(ctx)
	r.forwarded.Add(1)
	sent := times.Start()
	resp, err := internalpb.NewRangesClient(conn).ExecuteAll(ctx, req)
	if times.Stop(phase.Forward, sent); err != nil || len(resp.Answers) != len(commands) {
		return nil
	}
	responses := make([]*mvcc.Response, len(commands))
	for i, answer := range resp.Answers {
		if answer.Type != "" {
			responses[i], _ = decodeResponse(answer)
		}
	}
	return responses
}
