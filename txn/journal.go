package txn

import (
	"bytes"
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// journalCommand is a command of mvcc.KindJournal. It takes no latches, and changes no row.
type journalCommand struct {
	*command
	req  *internalpb.RangeJournalRequest
	resp internalpb.RangeJournalResponse
}

func (c *command) executeJournal(ctx context.Context) (_ *mvcc.Response, err error) {
	j := &journalCommand{command: c, req: c.Message.(*internalpb.RangeJournalRequest)}
	if c.e.cfg.Pairing == nil {
		return nil, rpcerr.Invalid("journal", "this store has no paired tenants")
	}
	switch j.req.Op {
	case internalpb.RangeJournalRequest_CONFIRM:
		if err = c.e.cfg.Fences.Learn(ctx); err == nil {
			err = j.onSettledView(ctx, func(storage.View) error { return nil })
		}
	case internalpb.RangeJournalRequest_OLDEST:
		j.resp.DiskShare = c.e.cfg.JournalShare()
		err = j.readEntries(ctx)
	case internalpb.RangeJournalRequest_READ, internalpb.RangeJournalRequest_READ_STAGE:
		err = j.readEntries(ctx)
	case internalpb.RangeJournalRequest_TRIM:
		err = j.trim(ctx)
	case internalpb.RangeJournalRequest_STAGE:
		err = j.stage(ctx)
	case internalpb.RangeJournalRequest_OPEN:
		err = j.open(ctx)
	default:
		err = rpcerr.Invalid("journal.op", "is unknown")
	}
	if err != nil {
		return nil, err
	}
	return &mvcc.Response{Message: &j.resp}, nil
}

// onSettledView calls f with a view that has all entries whose timestamps were taken before the call (I16).
func (j *journalCommand) onSettledView(ctx context.Context, f func(storage.View) error) error {
	if err := j.e.awaitPairedWriters(ctx, j.Range, nil); err != nil {
		return err
	}
	if err := j.confirm(ctx); err != nil {
		return err
	}
	return j.withView(ctx, cacheUse{}, func(view storage.View) error {
		if err := j.checkEpoch(); err != nil {
			return err
		}
		return f(view)
	})
}

func (j *journalCommand) readEntries(ctx context.Context) error {
	return j.onSettledView(ctx, func(view storage.View) (err error) {
		j.resp.Round, err = mvcc.ReadJournal(view, j.req)
		j.resp.Round.SafePoints = safepoint.Recorded(j.state.Past, j.state.Descriptor).Encode()
		return err
	})
}

// propose waits for the outcome even if ctx ends, because others may wait for this writer.
func (j *journalCommand) propose(ctx context.Context, cmd *internalpb.Command) error {
	cmd.EpochVersion, cmd.EvalTerm = j.Epoch, j.state.Term
	return j.e.cfg.Engine.Propose(context.WithoutCancel(ctx), j.Range, cmd)
}

func (j *journalCommand) trim(ctx context.Context) error {
	var batch []byte
	err := j.onSettledView(ctx, func(view storage.View) (err error) {
		batch, err = mvcc.TrimJournal(view, j.req)
		return err
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return j.propose(ctx, &internalpb.Command{Kind: &internalpb.Command_Journal{Journal: batch}})
}

// eraseJournal deletes a tenant's entries in the range, if the command erases the tenant.
func (c *command) eraseJournal(ctx context.Context) error {
	if !c.erasesTenant() || !c.e.mayBePaired(c.Tenant) {
		return nil
	}
	d := c.state.Descriptor
	req := &internalpb.RangeJournalRequest{Start: keys.Anchor(c.Tenant, d.Start), End: keys.TenantPrefix(c.Tenant + 1),
		Tenants: []*internalpb.JournalTenant{{Id: uint32(c.Tenant), At: uint64(keys.NewestVersion)}}}
	if len(d.End) > 0 && bytes.Compare(d.End, req.End) < 0 {
		req.End = d.End
	}
	return (&journalCommand{command: c, req: req}).trim(ctx)
}

// admit checks that the request's tenants are standbys, and returns their ids. If the step is late, it sets j.resp.Late.
func (j *journalCommand) admit(ctx context.Context) (tenants []proto.TenantID, err error) {
	for _, t := range j.req.Tenants {
		tenants = append(tenants, proto.TenantID(t.Id))
	}
	serves := func(t proto.TenantID) bool { return !j.e.pairing(t).Standby }
	in := reign{j.state.Term, j.Epoch}
	if err := j.e.learnIn(ctx, j.Range, in, slices.ContainsFunc(tenants, serves)); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(tenants, serves) {
		return nil, errNoStandby()
	}
	fresh, err := j.timestamps(ctx, 1)
	j.resp.Late = err == nil && !j.e.steps.admit(j.Range, in, fresh, j.req.Step, tenants...)
	return tenants, err
}

func (j *journalCommand) stage(ctx context.Context) error {
	if len(j.state.FullDisks) > 0 {
		return rpcerr.DiskFull(j.state.FullDisks)
	}
	defer j.e.pairedWriters.end(j.e.pairedWriters.begin(j.Range))
	if _, err := j.admit(ctx); err != nil || j.resp.Late {
		return err
	}
	return j.propose(ctx, &internalpb.Command{Kind: &internalpb.Command_Journal{Journal: mvcc.StageEntries(j.req.Entries)}})
}

// open prepares standbys for their clients. Its step lies above the timestamps of all their rows, and of all their patches.
func (j *journalCommand) open(ctx context.Context) error {
	tenants, err := j.admit(ctx)
	if err != nil || j.resp.Late {
		return err
	}
	opening := &internalpb.CollectCommand{OpenedAt: j.req.Step}
	err = j.onSettledView(ctx, func(view storage.View) error {
		state, err := j.e.cfg.Engine.StateIn(view, j.Range)
		if err != nil {
			return err
		}
		// Another attempt may have opened the tenants meanwhile, and garbage collection may have followed.
		if _, err := j.admit(ctx); err != nil {
			return err
		}
		parts := safepoint.Open(safepoint.Parts(state.Past, state.Desc), tenants, safepoint.Decode(j.req.SafePoints))
		if len(parts) > 2*safepoint.PartsMax {
			j.resp.SplitAt = uint32(parts[len(parts)/2].First)
			return nil
		}
		opening.Past = safepoint.Join(parts, state.Desc, state.Past.GetRemovals()+1)
		opening.Journal, err = mvcc.TrimJournal(view, j.req)
		return err
	})
	if err != nil || j.resp.Late || j.resp.SplitAt != 0 {
		return err
	}
	for _, t := range tenants {
		j.e.receipts.wrote(t, proto.Timestamp(j.req.Step))
	}
	return j.propose(ctx, &internalpb.Command{Kind: &internalpb.Command_Collect{Collect: opening}})
}
