package retention

import (
	"cmp"
	"context"
	"errors"

	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// truncateNamed is truncateOne for a stream whose head must be read first.
func (p *pass) truncateNamed(ctx context.Context, of policy, name []byte) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	head, err := coordinator.Execute[*vipkvpb.HeadResponse](ctx, p.cfg.Router.Send, of.tenant, &vipkvpb.HeadRequest{Stream: name})
	if err != nil {
		return err
	}
	return p.truncateOne(ctx, of, &vipkvpb.NamedHead{Stream: name, Head: head})
}

// truncateOne truncates the expired records of one stream, wherever they lie, with commands that all releases know.
func (p *pass) truncateOne(ctx context.Context, of policy, s *vipkvpb.NamedHead) error {
	keepMs := s.Head.KeepMs
	if keepMs == 0 && !s.Head.KeepSet {
		keepMs = of.keepMs
	}
	if keepMs == 0 {
		return nil
	}
	run := func(plan route.Plan) error { return p.cfg.Router.Run(ctx, plan, route.AllowAll) }
	beforeSeq, err := gateway.SeekTime(run, of.tenant, s, mvcc.RecordTimeMs, min(p.nowMs, p.cfg.NowMaxMs())-keepMs)
	if err != nil || beforeSeq == s.Head.FloorSeq {
		return err
	}
	plan, err := mvcc.NewTruncatePlan(of.tenant, &vipkvpb.TruncateRequest{Stream: s.Stream, BeforeSeq: beforeSeq})
	if err = cmp.Or(err, p.confirm(ctx, of)); err != nil {
		return err
	}
	plan.KeptMs = cmp.Or(s.Head.KeepMs, mvcc.KeptByDefault)
	if err = run(plan); err == nil {
		p.truncated.Inc()
	} else if _, changed := errors.AsType[*rpcerr.StreamConflictError](err); changed {
		return nil // the next pass goes by the stream's new retention
	}
	return err
}
