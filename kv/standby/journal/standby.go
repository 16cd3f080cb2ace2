package journal

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file has the calls that change standbys.

const (
	// patchBytes and stageBytes are the sizes at which a command ends.
	patchBytes = 256 << 10
	stageBytes = 1 << 20
	// patchesAtOnce lets the small patches of many tenants share log entries.
	patchesAtOnce = 256
)

// Steps returns a step (internalpb.PatchRequest) above one that a range has found late, or any step if that is 0. It fails if the
// caller's work is no longer due. It must be safe for concurrent use.
type Steps func(ctx context.Context, late proto.Timestamp) (proto.Timestamp, error)

// try calls send with ever later steps, until it does not report one as late.
func (next Steps) try(ctx context.Context, send func(step uint64) (late bool, err error)) (err error) {
	var step proto.Timestamp
	for late := true; late && err == nil; {
		if step, err = next(ctx, step); err == nil {
			late, err = send(uint64(step))
		}
	}
	return err
}

// Stage stores entries next to the rows of their standbys, so the tenants' placement and erasure cover them.
func (j *Journal) Stage(ctx context.Context, entries []*internalpb.JournalEntry, steps Steps) Failures {
	var tenants []*internalpb.JournalTenant
	byTenant := map[uint32][]*internalpb.JournalEntry{}
	for _, e := range entries {
		if byTenant[e.Tenant] = append(byTenant[e.Tenant], e); len(byTenant[e.Tenant]) == 1 {
			tenants = append(tenants, &internalpb.JournalTenant{Id: e.Tenant})
		}
	}
	return j.eachRange(ctx, tenants, func(p part) (err error) {
		var rest []*internalpb.JournalEntry
		for _, t := range p.tenants {
			if keys.Within(keys.TenantPrefix(proto.TenantID(t.Id)), p.start, p.end) {
				rest = append(rest, byTenant[t.Id]...)
			}
		}
		for len(rest) > 0 && err == nil {
			n := 0
			for size := 0; n < len(rest) && size < stageBytes; n++ {
				size += len(rest[n].Batch)
			}
			err = steps.try(ctx, func(step uint64) (bool, error) {
				resp, err := j.ask(ctx, p, &internalpb.RangeJournalRequest{Op: internalpb.RangeJournalRequest_STAGE, Step: step, Entries: rest[:n]})
				return resp.GetLate(), err
			})
			rest = rest[n:]
		}
		return err
	})
}

// Staged is Round for staged entries. The result may have some entries of the tenants that have failed.
func (j *Journal) Staged(
	ctx context.Context, tenants []*internalpb.JournalTenant, to proto.Timestamp,
) (*internalpb.JournalRoundResponse, Failures) {
	return j.read(ctx, internalpb.RangeJournalRequest_READ_STAGE, tenants, to)
}

// Apply makes writes to standbys, in all ranges concurrently. It consumes the effects. A tenant that fails may have got any of
// its writes.
func (j *Journal) Apply(ctx context.Context, effects map[proto.TenantID]Effect, steps Steps) Failures {
	var mu sync.Mutex
	failed := Failures{}
	fail := func(t proto.TenantID, err error) {
		mu.Lock()
		defer mu.Unlock()
		failed[t] = err
	}
	var patches errgroup.Group
	patches.SetLimit(patchesAtOnce)
	for t, rest := range effects {
		for len(rest) > 0 {
			first, _, _ := keys.ParseData(rest[0].Key) // mvcc.Parse refuses a malformed key
			d, err := j.cfg.Router.Range(ctx, first)
			if err != nil {
				fail(t, err)
				break
			}
			var inRange Effect
			_, end := keys.DataSpan(d.Start, d.End)
			inRange, rest = rest.cut(end)
			patches.Go(func() error {
				if err := j.patch(ctx, t, inRange, steps); err != nil {
					fail(t, err)
				}
				return nil
			})
		}
	}
	_ = patches.Wait()
	return failed
}

// patch makes writes with one command after the other.
func (j *Journal) patch(ctx context.Context, t proto.TenantID, rest Effect, steps Steps) error {
	for len(rest) > 0 {
		var b storage.Batch
		n := 0
		for ; n < len(rest) && b.SizeBytes() < patchBytes; n++ {
			b.Add(rest[n])
		}
		var resp *mvcc.Response
		err := steps.try(ctx, func(step uint64) (_ bool, err error) {
			resp, err = j.send(ctx, t, &internalpb.PatchRequest{Batch: b.Bytes(), Step: step})
			return mvcc.AnswerOf[*internalpb.PatchResponse](resp).GetLate(), err
		})
		switch {
		case err != nil:
			return err
		case len(resp.ResumeKey) > 0:
			_, rest = rest.cut(resp.ResumeKey)
		default:
			rest = rest[n:]
		}
	}
	return nil
}

// Open prepares the ranges of standbys for clients: it deletes what is staged, and gives the standbys the safe points in safe.
// Other tenants' safe points may rise to those in safe. It calls split if a range cannot have so many different ones. Open skips
// the tenants that are no standbys any more.
func (j *Journal) Open(
	ctx context.Context, ids []proto.TenantID, safe safepoint.Points, steps Steps, split func(context.Context, []byte) error,
) error {
	if err := j.cfg.Fences.Learn(ctx); err != nil {
		return err
	}
	ids = slices.DeleteFunc(slices.Clone(ids), func(t proto.TenantID) bool { return !j.cfg.Fences.Pairing(t).Standby })
	points := safe.Encode()
	return j.eachRange(ctx, At(ids, 0), func(p part) error {
		return steps.try(ctx, func(step uint64) (bool, error) {
			resp, err := j.ask(ctx, p, &internalpb.RangeJournalRequest{Op: internalpb.RangeJournalRequest_OPEN, Step: step, SafePoints: points})
			if border := proto.TenantID(resp.GetSplitAt()); border != 0 {
				return true, split(ctx, keys.TenantPrefix(border))
			}
			return resp.GetLate(), err
		})
	}).Err()
}
