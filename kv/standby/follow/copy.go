package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// copyLagMillis is how far the pages may get ahead of the rounds. It bounds the primary's journal during a first copy.
	copyLagMillis = 10_000
	// An answer that takes longer than slowAnswer makes the next one smaller, so an interruption of a narrow link wastes little.
	slowAnswer = time.Second
)

// firstCopy copies the remaining rows of the job's only tenant. It alternates between pages and rounds.
//
// No round runs between the read of a page and its write, so a page is never older than the position. The rows in which it is
// newer, or differs from an interrupted attempt, were written after the position, so later rounds write them again.
func (j *job) firstCopy(ctx context.Context) (err error) {
	j.copies.Add(1)
	defer j.copies.Add(-1)
	t := j.tenants[0]
	if j.position(t).received == 0 {
		err = j.beginCopy(ctx, t)
	} else {
		err = j.checkCopies(ctx)
	}
	for c := (copier{job: j, tenant: t, width: 1}); err == nil && len(j.failed) == 0 && j.position(t).needsRows(); {
		if p := j.position(t); p.lagsBehind(p.newest()) {
			err = c.followJournal(ctx)
		} else {
			err = c.copyPages(ctx)
		}
	}
	return err
}

func (p position) lagsBehind(page proto.Timestamp) bool {
	return page.Physical()-p.applied.Physical() > copyLagMillis
}

// copier is one call of firstCopy.
type copier struct {
	*job
	tenant Tenant
	width  int // the pages to ask for at once
}

// pages is one answer of the primary.
type pages struct {
	rows    []storage.Op
	bytes   uint64
	at      proto.Timestamp
	pending spans.Pending // after these pages
	sizes   []pageSize    // of those that have rows
}

// pageSize is the first replicated key of a page, and its bytes.
type pageSize struct {
	key   []byte
	bytes uint64
}

// followJournal runs rounds until they have passed the newest page.
func (c *copier) followJournal(ctx context.Context) (err error) {
	for to := c.position(c.tenant).newest(); err == nil && len(c.failed) == 0 && c.position(c.tenant).applied < to; {
		_, err = c.round(ctx, 0)
	}
	return err
}

// copyPages returns when no rows are left, or rounds are due. It reads one answer while it writes another.
func (c *copier) copyPages(ctx context.Context) error {
	p, answers := c.position(c.tenant), make(chan pages)
	both, ctx := errgroup.WithContext(ctx)
	var readErr error // it does not cancel the write of an earlier answer
	both.Go(func() error {
		defer close(answers)
		for last := (pages{at: p.newest(), pending: *p.pending}); len(last.pending) > 0 && !p.lagsBehind(last.at); {
			if last, readErr = c.read(ctx, last.at, last.pending); readErr != nil {
				break
			}
			select {
			case answers <- last:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
	both.Go(func() error {
		for answer := range answers {
			if err := c.write(ctx, answer); err != nil {
				return err
			}
		}
		return nil
	})
	err := both.Wait()
	return cmp.Or(err, readErr)
}

// read asks for the next pages of the first pending spans. They share one call, so that each call can name the timestamp of all
// earlier pages, by which the primary notices a rollback. The follower's copies share one budget of pages.
func (c *copier) read(ctx context.Context, at proto.Timestamp, pending spans.Pending) (pages, error) {
	asked, began := pending[:max(1, min(c.width, len(pending), copying.jobsMax()/int(c.copies.Load())))], time.Now()
	resp, err := c.source().Rows(ctx,
		&internalpb.JournalRowsRequest{Tenant: c.tenant.at(at), From: asked[0].From, Until: asked[0].Until, More: asked[1:]})
	if err != nil {
		return pages{}, err
	}
	if len(resp.More) >= len(asked) {
		return pages{}, errors.New("the other cluster has sent more pages than it was asked for")
	}
	if c.width = 2 * len(asked); time.Since(began) > slowAnswer {
		c.width = len(asked) / 2
	}
	out := pages{at: proto.Timestamp(resp.At)}
	for i, page := range append([]*internalpb.JournalRowsResponse{resp}, resp.More...) {
		rows, err := journal.Rekey(page.Rows, c.tenant.Local)
		if err != nil {
			return pages{}, fmt.Errorf("the other cluster has sent a damaged page: %w", err)
		}
		first := len(out.rows)
		if out.rows, out.bytes = slices.AppendSeq(out.rows, rows.Ops), out.bytes+uint64(len(page.Rows)); len(out.rows) > first {
			key, _, _ := keys.ParseData(out.rows[first].Key) // the write refuses a malformed key
			out.sizes = append(out.sizes, pageSize{key, uint64(len(page.Rows))})
		}
		if len(page.Next) > 0 {
			out.pending = append(out.pending, &internalpb.RowSpan{From: page.Next, Until: asked[i].Until})
		}
	}
	out.pending = append(out.pending, pending[1+len(resp.More):]...)
	return out, nil
}

func (c *copier) write(ctx context.Context, answer pages) error {
	id, p := c.tenant.Local, c.position(c.tenant)
	for i := 0; c.cfg.AwaitRoom != nil && i < len(answer.sizes); i++ {
		if err := c.cfg.AwaitRoom(ctx, answer.sizes[i].key, answer.sizes[i].bytes, p.totalBytes); err != nil {
			return err
		}
	}
	p.wholeAt = answer.at // stored first, so that newest also covers a page that is written in part
	if err := c.commit(ctx, positions{id: p}); err != nil {
		return err
	}
	if err := c.cfg.Local.Apply(ctx, map[proto.TenantID]journal.Effect{id: journal.Reduce(answer.rows)}, c.steps)[id]; err != nil {
		return err
	}
	if p.pending, p.copiedBytes = nil, p.copiedBytes+answer.bytes; len(answer.pending) > 0 {
		p.pending = new(answer.pending)
	}
	err := c.commit(ctx, positions{id: p})
	if err == nil {
		c.clearErrors() // or the status would show an interruption until the end of the copy
	}
	return err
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
	begun, err := j.source().Begin(ctx, &internalpb.JournalBeginRequest{Tenant: t.at(0)})
	if err != nil {
		return err
	}
	if begun.Failure != nil {
		return failureError(begun.Failure)
	}
	at, pending := proto.Timestamp(begun.At), spans.Pending{{}}
	p := position{received: at, applied: at, pending: &pending}
	if j.cfg.ClusterVersion.Open(version.Resumption) {
		p.totalBytes = begun.TotalBytes
		for i, border := range begun.Borders[:min(len(begun.Borders), journal.PagesMax-1)] {
			pending[i].Until = keys.Data(border)
			pending = append(pending, &internalpb.RowSpan{From: pending[i].Until})
		}
	}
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
