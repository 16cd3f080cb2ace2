package retention

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A command that a busy node refuses is tried attemptsMax times, with pauses of at least retryPause.
const (
	attemptsMax = 5
	retryPause  = 200 * time.Millisecond
)

// enforce truncates a tenant's expired records in the range, and brings its agenda up to date.
func (v *visit) enforce(ctx context.Context, of policy, mayScan bool) error {
	a := v.agendas[of.tenant]
	if outdated := a == nil || a.scanMs <= v.nowMs; outdated && mayScan {
		a = newAgenda(of, v.id, v.nowMs)
	} else if v.needsScan = v.needsScan || outdated; a == nil {
		return nil
	}
	for names := range slices.Chunk(a.due(v.nowMs), mvcc.BatchStreamsMax) {
		if _, err := v.handle(ctx, a, &internalpb.ExpiryRequest{Streams: names}); err != nil {
			return err
		}
	}
	if a.seenUpTo != 0 && a.applied == v.state.AppliedIndex {
		return nil
	}
	req, began := &internalpb.ExpiryRequest{ChangedAfter: a.seenUpTo}, uint64(0)
	for began == 0 || len(req.ResumeKey) > 0 {
		page, err := v.handle(ctx, a, req)
		if err != nil {
			return err
		}
		began, req.ResumeKey = cmp.Or(began, page.At), page.ResumeKey
	}
	a.seenUpTo, a.applied, v.agendas[of.tenant] = began, v.state.AppliedIndex, a
	return nil
}

// handle carries out a read, and truncates the streams that it finds due.
func (v *visit) handle(ctx context.Context, a *agenda, req *internalpb.ExpiryRequest) (*internalpb.ExpiryResponse, error) {
	page, err := v.ask(ctx, a, req)
	if err != nil {
		return nil, err
	}
	v.read.Add(float64(len(page.Streams)))
	write := &internalpb.ExpiryRequest{Truncate: true}
	for _, s := range page.Streams {
		if s.DueMs != 0 && s.DueMs <= min(proto.Timestamp(page.At).Physical(), req.NowMaxMs) {
			write.Streams = append(write.Streams, s.Stream)
		} else {
			a.note(s)
		}
	}
	if len(write.Streams) > 0 {
		err = v.truncateAll(ctx, a, write)
	}
	a.shrink(agendaBytes / len(v.ranges) / len(v.tenants))
	return page, err
}

// truncateAll carries out a write. A stream that it skips stays due, so its failure need not stop the others.
func (v *visit) truncateAll(ctx context.Context, a *agenda, req *internalpb.ExpiryRequest) error {
	resp, err := v.ask(ctx, a, req)
	for _, s := range resp.GetStreams() {
		if a.note(s); s.Skipped {
			v.warn(ctx, v.truncateNamed(ctx, a.policy, s.Stream), "range", uint64(v.id), "tenant", uint32(a.tenant))
		} else if s.Truncated {
			v.truncated.Inc()
		}
	}
	return err
}

// ask executes a command with retries, and yields afterwards.
func (v *visit) ask(ctx context.Context, a *agenda, req *internalpb.ExpiryRequest) (*internalpb.ExpiryResponse, error) {
	req.DefaultKeepMs, req.NowMaxMs = a.keepMs, v.cfg.NowMaxMs()
	for attempt := 1; ; attempt++ {
		resp, err := v.execute(ctx, a.policy, req)
		if err == nil {
			return resp, v.cfg.Yield(ctx)
		}
		_, busy := errors.AsType[*rpcerr.ThrottledError](err)
		pause := min(max(retryPause, rpcerr.PauseOf(err)), callTimeout)
		if !busy || attempt == attemptsMax || (wait.Real{}).Sleep(ctx, pause) != nil {
			return nil, err
		}
	}
}

func (v *visit) execute(ctx context.Context, of policy, req *internalpb.ExpiryRequest) (*internalpb.ExpiryResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	cmd, err := mvcc.Parse(mvcc.Request{Message: req, Tenant: of.tenant, Range: v.id, Epoch: v.epoch})
	if err == nil && req.Truncate {
		err = v.confirm(ctx, of)
	}
	if err != nil {
		return nil, err
	}
	// The range's meter samples this key, and a page of a scan would name one outside the range.
	cmd.Route.Key = slices.MaxFunc([][]byte{cmd.Route.Key, req.ResumeKey, v.state.Desc.Start}, slices.Compare)
	resp, err := v.cfg.Execute(ctx, cmd)
	return mvcc.AnswerOf[*internalpb.ExpiryResponse](resp), err
}
