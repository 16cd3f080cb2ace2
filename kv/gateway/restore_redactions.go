package gateway

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// A call of ReplaceTenant searches for up to searchTime. It goes on to the swap only after a pass that took less
	// than shortPass, or after passesMax passes.
	searchTime = 20 * time.Second
	shortPass  = 3 * time.Second
	passesMax  = 4

	searchPageRows   = 2000
	redactionsAtOnce = 16
)

// redactionCarrier repeats the redactions of a tenant in the one that is to replace it. It works in passes: the first ones
// while the tenant serves, and the last one, which reads only the newest changes, after its writes have ended.
//
// A pass reads the changes of records since the previous pass began, which include those of records that were truncated
// since. If the history does not reach back that far, it also reads all records that exist.
type redactionCarrier struct {
	*vipkvpb.RedactionSearch
	send    func(context.Context, *mvcc.Command) (*mvcc.Response, error)
	now     func(context.Context) (proto.Timestamp, error)
	old, by proto.TenantID
}

func (r *Restores) newRedactionCarrier(p *tenant.Replacement, search *vipkvpb.RedactionSearch) *redactionCarrier {
	c := &redactionCarrier{RedactionSearch: cmp.Or(gproto.CloneOf(search), &vipkvpb.RedactionSearch{}),
		send: r.Admin.Router.Send, now: r.now, old: proto.TenantID(p.Old.Id), by: proto.TenantID(p.By.Id)}
	origin := p.By.GetOrigin()
	if c.Since == 0 && origin.GetClusterId() == r.ClusterID && slices.Index(origin.GetDomainIds(), p.Old.Keys.GetDomainId()) == 0 {
		c.Since = origin.GetAt() // a copy has the redactions up to its moment
	}
	c.Since = max(c.Since, 1)
	return c
}

// catchUp works until the last pass can be expected to be short. If mayPause is true, it may return before that.
func (c *redactionCarrier) catchUp(ctx context.Context, mayPause bool) (ready bool, err error) {
	if c.Passes >= passesMax {
		return true, nil
	}
	began, whole := time.Now(), c.Began == 0
	for ended := false; !ended; {
		if mayPause && time.Since(began) > searchTime {
			return false, nil
		}
		if ended, err = c.step(ctx); err != nil {
			return false, err
		}
	}
	return !mayPause || whole && time.Since(began) < shortPass, nil
}

// finish makes the last pass. The tenant's writes must have ended.
func (c *redactionCarrier) finish(ctx context.Context) (err error) {
	for ended := false; !ended && err == nil; {
		ended, err = c.step(ctx)
	}
	return err
}

// step handles one page, and reports whether that has ended a pass.
func (c *redactionCarrier) step(ctx context.Context) (ended bool, err error) {
	now, err := c.now(ctx)
	if err != nil {
		return false, err
	}
	c.Began = cmp.Or(c.Began, uint64(now))
	page, err := c.nextPage(ctx, now)
	if err == nil {
		err = c.repeatAll(ctx, page.GetChanges())
	}
	if err != nil {
		return false, status.Errorf(codes.FailedPrecondition, "the tenant's redactions cannot be repeated in its successor, so "+
			"it is not replaced, and may be suspended; repeat the command, or give --skip-redactions, which makes those records "+
			"readable again: %v", err)
	}
	switch c.ResumeKey, c.ResumeVersion = page.GetResumeKey(), page.GetResumeVersion(); {
	case len(c.ResumeKey) > 0:
		return false, nil
	case !c.AllRecords && c.CompleteFrom > c.Since:
		c.AllRecords = true
		return false, nil
	}
	c.Since, c.Began, c.AllRecords, c.Passes = max(c.Began, c.CompleteFrom), 0, false, c.Passes+1
	return true, nil
}

// nextPage reads the next records of the old tenant. Of its changes, it reads as many as its history has.
func (c *redactionCarrier) nextPage(ctx context.Context, now proto.Timestamp) (*internalpb.RoundResponse, error) {
	from := c.Since
	if c.AllRecords {
		from = 0
	}
	for {
		page, err := c.records(ctx, c.old, &internalpb.RoundRequest{From: from, To: uint64(now),
			ResumeKey: c.ResumeKey, ResumeVersion: c.ResumeVersion, Limit: searchPageRows})
		gone, ok := errors.AsType[*rpcerr.BelowSafePointError](err)
		if !ok || from == 0 || gone.SafePoint <= from {
			return page, err
		}
		from, c.CompleteFrom = gone.SafePoint, max(c.CompleteFrom, gone.SafePoint)
	}
}

// records reads records without their bodies, as a backup does, so that the tenant may be suspended.
func (c *redactionCarrier) records(ctx context.Context, t proto.TenantID, req *internalpb.RoundRequest) (*internalpb.RoundResponse, error) {
	req.Streams, req.KeysOnly, req.Backup = true, true, vipkvpb.BackupSection_BACKUP_SECTION_RECORDS
	resp, err := c.execute(ctx, t, req)
	if err != nil {
		return nil, err
	}
	return mvcc.AnswerOf[*internalpb.RoundResponse](resp), nil
}

func (c *redactionCarrier) execute(ctx context.Context, t proto.TenantID, req gproto.Message) (*mvcc.Response, error) {
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: t, Message: req})
	if err != nil {
		return nil, err
	}
	return c.send(ctx, cmd)
}

// repeatAll redacts in the successor what rows show as redacted.
func (c *redactionCarrier) repeatAll(ctx context.Context, rows []*vipkvpb.Change) error {
	now, err := c.now(ctx)
	if err != nil {
		return err
	}
	var repeated atomic.Uint64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(redactionsAtOnce)
	var last *vipkvpb.Change // a record may have several rows
	for _, row := range rows {
		if row.Record.GetState() != vipkvpb.RecordState_RECORD_REDACTED || sameRecord(row, last) {
			continue
		}
		last = row
		g.Go(func() error {
			changed, err := c.repeat(ctx, row, now)
			if changed {
				repeated.Add(1)
			}
			return err
		})
	}
	err = g.Wait()
	c.Repeated += repeated.Load()
	return err
}

// repeat redacts a record in the successor, if that has it with a body.
func (c *redactionCarrier) repeat(ctx context.Context, row *vipkvpb.Change, now proto.Timestamp) (changed bool, err error) {
	page, err := c.records(ctx, c.by, &internalpb.RoundRequest{Start: row.Key, End: append(bytes.Clone(row.Key), 0),
		ResumeKey: keys.Routing(keys.StreamRecord(c.by, row.Key, row.Record.Seq)), To: uint64(now), Limit: 1})
	found := page.GetChanges()
	if len(found) == 0 || !sameRecord(row, found[0]) || found[0].Record.State == vipkvpb.RecordState_RECORD_REDACTED {
		return false, err
	}
	_, err = c.execute(ctx, c.by, &vipkvpb.RedactRequest{Stream: row.Key, Seq: row.Record.Seq})
	if _, purged := errors.AsType[*rpcerr.BelowFloorError](err); purged {
		return false, nil
	}
	return err == nil, err
}

// sameRecord also compares the times of the appends, because each tenant may have given a number to a record of its own.
func sameRecord(a, b *vipkvpb.Change) bool {
	appendedAt := func(r *vipkvpb.Record) proto.Timestamp {
		return proto.AppendIdentity(proto.Timestamp(cmp.Or(r.GetAppendedVersion(), r.GetVersion())))
	}
	return bytes.Equal(a.GetKey(), b.GetKey()) && a.GetRecord().GetSeq() == b.GetRecord().GetSeq() &&
		appendedAt(a.GetRecord()) == appendedAt(b.GetRecord())
}
