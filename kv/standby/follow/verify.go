package follow

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// changeRoundsMax bounds the rounds that a comparison keeps in memory.
const changeRoundsMax = 8

// Verdict is the result of comparing a page of stored rows.
type Verdict struct {
	Rows, Bytes uint64 // on the primary
	// Differing counts the rows that differ, or exist on one side only. Those that the primary has written since the standby's
	// position count as Skipped instead.
	Differing, Skipped uint64
	FirstDifference    []byte // a key in routing form
	Resume             []byte // for the next page; empty after the last
}

func (v *Verdict) count(rows storage.Batch) {
	for op := range rows.Ops {
		v.Rows++
		v.Bytes += uint64(len(op.Key) + len(op.Value))
	}
}

// Verify compares a page of a standby's rows with the primary's. resume is empty for the first page. Rows travel only if their
// digests differ.
func (f *Follower) Verify(ctx context.Context, t Tenant, resume []byte) (v Verdict, err error) {
	if err := f.checkCopied(ctx, []Tenant{t}); err != nil {
		return v, err
	}
	page, err := f.cfg.Source.Rows(ctx, &internalpb.JournalRowsRequest{Tenant: t.at(0), From: resume, Digest: true})
	if err != nil {
		return v, err
	}
	digest := sha256.New()
	err = f.localRows(ctx, t, resume, page.Next, func(rows storage.Batch) error {
		v.count(rows)
		digest.Write(rows.Bytes())
		return nil
	})
	if v.Resume = page.Next; err != nil || bytes.Equal(digest.Sum(nil), page.Digest) {
		return v, err
	}
	err = f.do(ctx, []Tenant{t}, false, func(ctx context.Context, j *job) (err error) {
		if err = j.catchUp(ctx, 0); err == nil {
			v, err = j.compare(ctx, t, resume)
		}
		return err
	})
	return v, err
}

// compare compares a page row by row, while the standby stands still.
func (j *job) compare(ctx context.Context, t Tenant, from []byte) (v Verdict, err error) {
	page, err := j.cfg.Lane(Loud).Rows(ctx, &internalpb.JournalRowsRequest{Tenant: t.at(0), From: from})
	if err != nil {
		return v, err
	}
	rows, err := journal.Rekey(page.Rows, 0)
	if err != nil {
		return v, err
	}
	changed, err := j.changes(ctx, t)
	if err != nil {
		return v, err
	}
	differs := func(k []byte) {
		_ = journal.SetTenant(k, t.Local) // Rekey has checked it
		if changed.Touches(k) {
			v.Skipped++
		} else if v.Differing++; v.Differing == 1 {
			key, _, _ := keys.ParseData(k)
			v.FirstDifference = bytes.Clone(keys.Routing(key))
		}
	}
	v.count(rows)
	theirs := slices.Collect(rows.Ops)
	err = j.localRows(ctx, t, from, page.Next, func(rows storage.Batch) error {
		for own := range rows.Ops {
			for ; len(theirs) > 0 && keys.Compare(theirs[0].Key, own.Key) < 0; theirs = theirs[1:] {
				differs(theirs[0].Key)
			}
			shared := len(theirs) > 0 && bytes.Equal(theirs[0].Key, own.Key)
			if !shared || !bytes.Equal(theirs[0].Value, own.Value) {
				differs(own.Key)
			}
			if shared {
				theirs = theirs[1:]
			}
		}
		return nil
	})
	if v.Resume = page.Next; err != nil {
		return v, err
	}
	for _, missing := range theirs {
		differs(missing.Key)
	}
	return v, j.commit(ctx, nil) // it fails if another node has moved the standby
}

// changes returns all that the primary has written after a standby's position.
func (j *job) changes(ctx context.Context, t Tenant) (journal.Effect, error) {
	var entries []*internalpb.JournalEntry
	after := j.position(t).applied
	for range changeRoundsMax {
		round, err := j.pull(ctx, func(Tenant) proto.Timestamp { return after }, 0)
		if err = errors.Join(err, j.failed.Err()); err != nil {
			return nil, err
		}
		if entries, after = append(entries, round.Entries...), proto.Timestamp(round.To); !round.More {
			return j.effects(entries)[t.Local], nil
		}
	}
	return nil, errors.New("the primary is written faster than it can be compared; try again at a lower load")
}
