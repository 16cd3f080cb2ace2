package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// firstCopy copies the remaining pages of the job's only tenant. It reads one page while it writes another.
//
// A page that is read again after an interruption may differ. But the keys in which it differs were written after the position,
// so the rounds write them again.
func (j *job) firstCopy(ctx context.Context) error {
	t := j.tenants[0]
	if j.position(t).received == 0 {
		if err := j.beginCopy(ctx, t); err != nil {
			return err
		}
	} else if err := j.checkCopies(ctx); err != nil || len(j.failed) > 0 {
		return err
	}
	at := j.position(t).newest()
	pages, from := make(chan *internalpb.JournalRowsResponse), []byte(j.position(t).nextRow)
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error {
		defer close(pages)
		for more := true; more; more = len(from) > 0 {
			page, err := j.cfg.Source.Rows(ctx, &internalpb.JournalRowsRequest{Tenant: t.at(at), From: from})
			if err != nil {
				return err
			}
			select {
			case pages <- page:
				from, at = page.Next, proto.Timestamp(page.At)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
	both.Go(func() error {
		for page := range pages {
			if err := j.writePage(ctx, t, page); err != nil {
				return err
			}
		}
		return nil
	})
	return both.Wait()
}

func (j *job) beginCopy(ctx context.Context, t Tenant) error {
	err := j.localRows(ctx, t, nil, nil, func(rows storage.Batch) error {
		if rows.SizeBytes() > 0 {
			return errors.New("the standby has rows but no position, so it needs a new copy")
		}
		return nil
	})
	if err != nil {
		return err
	}
	begun, err := j.cfg.Source.Begin(ctx, &internalpb.JournalBeginRequest{Tenant: t.at(0)})
	if err != nil {
		return err
	}
	if begun.Failure != nil {
		return failureError(begun.Failure)
	}
	at := proto.Timestamp(begun.At)
	return j.commit(ctx, positions{t.Local: {received: at, applied: at, scanning: true}})
}

func (j *job) writePage(ctx context.Context, t Tenant, page *internalpb.JournalRowsResponse) error {
	rows, err := journal.Rekey(page.Rows, t.Local)
	if err != nil {
		return fmt.Errorf("the other cluster has sent a damaged page: %w", err)
	}
	p := j.position(t)
	p.wholeAt = proto.Timestamp(page.At) // stored first, so that newest also covers a page that is written in part
	if err := j.commit(ctx, positions{t.Local: p}); err != nil {
		return err
	}
	effects := map[proto.TenantID]journal.Effect{t.Local: journal.Reduce(slices.Collect(rows.Ops))}
	if err := j.cfg.Local.Apply(ctx, effects, j.steps)[t.Local]; err != nil {
		return err
	}
	p.nextRow, p.scanning = string(page.Next), len(page.Next) > 0
	p.copiedBytes += uint64(len(page.Rows))
	return j.commit(ctx, positions{t.Local: p})
}

// localRows visits the pages of a standby's rows between two of the primary's engine keys, which may be empty. The rows have the
// tenant id 0.
func (f *Follower) localRows(ctx context.Context, t Tenant, from, until []byte, visit func(storage.Batch) error) error {
	from, until = slices.Clone(from), slices.Clone(until)
	for _, bound := range [][]byte{from, until} {
		if err := journal.SetTenant(bound, t.Local); err != nil && len(bound) > 0 {
			return err
		}
	}
	for more := true; more; more = len(from) > 0 {
		page, err := f.cfg.Local.Rows(ctx,
			&internalpb.JournalRowsRequest{Tenant: &internalpb.JournalTenant{Id: uint32(t.Local)}, From: from, Until: until})
		if err != nil {
			return err
		}
		rows, err := journal.Rekey(page.Rows, 0)
		if err == nil {
			err = visit(rows)
		}
		if from = page.Next; err != nil {
			return err
		}
	}
	return nil
}
