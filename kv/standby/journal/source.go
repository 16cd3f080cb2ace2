package journal

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/safepoint"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file has the calls that a primary answers for its standby. journal.proto describes them.

// refusal says why a tenant's journal cannot be followed, as far as the node has learned. A standby has only the entries from
// before it became one, which the caller must expect.
func (j *Journal) refusal(t *internalpb.JournalTenant, mayBeStandby bool) *internalpb.JournalFailure {
	switch p := j.cfg.Fences.Pairing(proto.TenantID(t.GetId())); {
	case p.Journal == 0 || p.Journal != t.GetJournal():
		return &internalpb.JournalFailure{Tenant: t.GetId(), Gone: true}
	case p.Standby && !mayBeStandby:
		return &internalpb.JournalFailure{Tenant: t.Id, Reason: "the tenant is a standby there too"}
	}
	return nil
}

// Begin returns the position from which a first copy follows the journal.
func (j *Journal) Begin(ctx context.Context, req *internalpb.JournalBeginRequest) (*internalpb.JournalBeginResponse, error) {
	if err := j.cfg.Fences.Learn(ctx); err != nil {
		return nil, err
	}
	if failure := j.refusal(req.Tenant, false); failure != nil {
		return &internalpb.JournalBeginResponse{Failure: failure}, nil
	}
	if err := j.Confirm(ctx, []proto.TenantID{proto.TenantID(req.Tenant.Id)}); err != nil {
		return nil, err
	}
	ranges, err := j.cfg.Ranges(ctx, proto.TenantID(req.Tenant.Id))
	if err != nil {
		return nil, err
	}
	now, err := j.Now(ctx)
	return &internalpb.JournalBeginResponse{At: uint64(now), Borders: ranges.Borders(PagesMax), TotalBytes: ranges.Bytes()}, err
}

// Round returns the next entries of tenants, at most mvcc.JournalRoundBytes.
func (j *Journal) Round(ctx context.Context, req *internalpb.JournalRoundRequest) (*internalpb.JournalRoundResponse, error) {
	to, err := j.Now(ctx)
	if err != nil {
		return nil, err
	}
	if req.To != 0 {
		to = min(to, proto.Timestamp(req.To))
	}
	round, failed := j.read(ctx, internalpb.RangeJournalRequest_READ, req.Tenants, to)
	// A journal ends before it is dropped. So if it is still there after the read, the read has missed nothing.
	if err := j.cfg.Fences.Learn(ctx); err != nil {
		return nil, err
	}
	var failures []*internalpb.JournalFailure
	for _, t := range req.Tenants {
		failure := j.refusal(t, req.To != 0)
		if err := failed[proto.TenantID(t.Id)]; err != nil && failure == nil {
			failure = &internalpb.JournalFailure{Tenant: t.Id, Reason: err.Error()}
		}
		if failure != nil {
			failures = append(failures, failure)
		}
	}
	LeaveOut(round, failures)
	return round, nil
}

// LeaveOut adds failures to a round, and removes the entries of their tenants.
func LeaveOut(round *internalpb.JournalRoundResponse, failures []*internalpb.JournalFailure) {
	leftOut := map[uint32]bool{}
	for _, f := range failures {
		round.Failures, leftOut[f.Tenant] = append(round.Failures, f), true
	}
	round.Entries = slices.DeleteFunc(round.Entries, func(e *internalpb.JournalEntry) bool { return leftOut[e.Tenant] })
}

// read joins the rounds of all ranges. The result may have some entries of the tenants that have failed.
func (j *Journal) read(
	ctx context.Context, op internalpb.RangeJournalRequest_Op, tenants []*internalpb.JournalTenant, to proto.Timestamp,
) (*internalpb.JournalRoundResponse, Failures) {
	var mu sync.Mutex
	var safe safepoint.Points
	round, size := &internalpb.JournalRoundResponse{To: uint64(to)}, 0
	failed := j.eachRange(ctx, tenants, func(p part) error {
		mu.Lock()
		req := &internalpb.RangeJournalRequest{Op: op, To: round.To}
		mu.Unlock()
		resp, err := j.ask(ctx, p, req)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		own := resp.Round
		round.To, round.More, round.Entries = min(round.To, own.To), round.More || own.More, append(round.Entries, own.Entries...)
		safe = safepoint.Higher(safe, safepoint.Decode(own.SafePoints))
		for _, e := range own.Entries {
			size += len(e.Batch)
		}
		if size > 2*mvcc.JournalRoundBytes {
			size = mvcc.BoundRound(round)
		}
		return nil
	})
	mvcc.BoundRound(round)
	round.SafePoints = safe.Encode()
	return round, failed
}

// PagesMax bounds the pages in one answer of Rows, and the spans of a first copy.
const PagesMax = 8

// Rows returns a page of a tenant's stored rows for each span in the request. It reads them concurrently.
func (j *Journal) Rows(ctx context.Context, req *internalpb.JournalRowsRequest) (*internalpb.JournalRowsResponse, error) {
	asked := append([]*internalpb.RowSpan{{From: req.From, Until: req.Until}}, req.More...)
	pages := make([]*internalpb.JournalRowsResponse, min(len(asked), PagesMax))
	var reads errgroup.Group
	for i, s := range asked[:len(pages)] {
		reads.Go(func() (err error) {
			pages[i], err = j.page(ctx, &internalpb.JournalRowsRequest{Tenant: req.Tenant, From: s.From, Until: s.Until, Digest: req.Digest})
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	pages[0].More = pages[1:]
	return pages[0], nil
}

// page reads stored rows from one range.
func (j *Journal) page(ctx context.Context, req *internalpb.JournalRowsRequest) (*internalpb.JournalRowsResponse, error) {
	resp, err := j.send(ctx, proto.TenantID(req.Tenant.GetId()), req)
	if err != nil {
		return nil, err
	}
	page := mvcc.AnswerOf[*internalpb.JournalRowsResponse](resp)
	if req.Digest {
		if _, err := Rekey(page.Rows, 0); err != nil {
			return nil, err
		}
		sum := sha256.Sum256(page.Rows)
		page.Rows, page.Digest = nil, sum[:]
	}
	return page, nil
}

// Trim deletes the entries up to each tenant's position, staged or not.
func (j *Journal) Trim(ctx context.Context, req *internalpb.JournalTrimRequest) (*internalpb.JournalTrimResponse, error) {
	return &internalpb.JournalTrimResponse{}, j.eachRange(ctx, req.Tenants, func(p part) error {
		_, err := j.ask(ctx, p, &internalpb.RangeJournalRequest{Op: internalpb.RangeJournalRequest_TRIM, After: req.After})
		return err
	}).Err()
}
