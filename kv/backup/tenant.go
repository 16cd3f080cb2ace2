package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// readAttempts bounds the calls for one answer. The client retries within each of them.
const readAttempts = 3

// destinationError is a failure of the archive, and not of one tenant.
type destinationError struct{ error }

func (e destinationError) Unwrap() error { return e.error }

// tenantCopy is the state of one tenant in a run.
type tenantCopy struct {
	*run
	tenant  *vipkvpb.BackupTenant
	tip     archive.Tip
	keys    *archive.KeysWriter
	parts   []*archive.Part
	pending *full // nil if no full backup goes on after the run
}

// copy stores the tenant's frames and keys. It continues the tenant's chain if it can. It does so also before it begins a
// new chain, so that no moment lies between the two.
func (c *tenantCopy) copy(ctx context.Context) (err error) {
	switch t := c.tenant; {
	case t.Region != "" && t.Region != c.cfg.Region:
		return fmt.Errorf("its placement requires the region %s; if the destination lies there, give --region %[1]s", t.Region)
	case c.tip.Forgotten:
		return fmt.Errorf("it was forgotten here; to store its keys again, delete the object forgotten/%016x", t.Domain)
	}
	if c.keys, err = c.writer.Keys(ctx, c.tipForKeys()); err != nil {
		return destinationError{err}
	}
	if c.continuable() {
		c.setPending(c.tip.Unfinished, c.tip.Unfinished.To, c.tip.First == 0)
	}
	// Without a finished start, a chain is worth continuing only while its full backup goes on.
	if previous := c.tip.Part; previous != nil && previous.To < c.result.To && (c.tip.First != 0 || c.pending != nil && c.keys.Damage == nil) {
		part, err := c.copyPart(ctx, previous.To)
		if err == nil {
			if c.tip.First == 0 {
				part.Awaits = c.tip.Unfinished.To
			}
			if c.parts = append(c.parts, part); !c.endsChain(part) {
				return nil
			}
		} else if _, gone := errors.AsType[*rpcerr.BelowSafePointError](err); !gone { // I3
			return err
		}
	}
	part, err := c.beginChain(ctx)
	if c.pending = nil; err == nil && part.Detached {
		c.setPending(part, c.result.To, len(c.parts) == 0)
	}
	c.parts = append(c.parts, part)
	return err
}

// setPending records the full backup of a timestamp that goes on after the run. See vipkvpb.UnfinishedBackup for awaited.
func (c *tenantCopy) setPending(part *archive.Part, at proto.Timestamp, awaited bool) {
	c.pending = &full{part: part, state: &vipkvpb.UnfinishedBackup{Id: c.tenant.Id, Name: c.tenant.Name, At: uint64(at),
		Awaited: awaited, DueSince: uint64(cmp.Or(c.tip.DueSince, at))}}
}

// newPart returns a part without frames. The tenant was listed after the run's timestamp, so later replacements are undone.
func (c *tenantCopy) newPart(from proto.Timestamp) *archive.Part {
	t := c.tenant
	part := &archive.Part{Name: t.Name, ID: t.Id, Domain: t.Domain, From: from, Since: proto.Timestamp(t.HistoryFrom)}
	if part.Switched = t.PrimarySince != 0; part.Switched {
		part.Branch, part.PrimarySince = t.Branch, proto.Timestamp(t.PrimarySince)
	}
	if from == 0 && len(t.SourceDomains) > 0 {
		part.Sources, part.SourceAt, part.SourceName = t.SourceDomains, proto.Timestamp(t.SourceAt), t.SourceName
	}
	for _, s := range t.Successions {
		if s.At > uint64(c.result.To) && s.PredecessorDomain == t.Domain {
			part.Name = s.Name
		}
		part.Successions = append(part.Successions, archive.Succession{Predecessor: s.PredecessorDomain,
			Successor: s.SuccessorDomain, At: proto.Timestamp(s.At), Name: s.Name, OtherName: s.OtherName})
	}
	return part
}

// copyPart stores the versions since a timestamp, or the state if that is 0.
func (c *tenantCopy) copyPart(ctx context.Context, from proto.Timestamp) (*archive.Part, error) {
	r, t, part := c.run, c.tenant, c.newPart(from)
	req := &vipkvpb.ReadBackupRequest{Tenant: t.Id, From: uint64(part.From), To: uint64(r.result.To)}
	if from != 0 {
		req.KnownStartsSum = c.tip.Part.StartsSum
	}
	for {
		resp, err := r.read(ctx, req)
		if err != nil {
			return nil, err
		}
		if err := c.storeAnswer(ctx, part, resp); err != nil {
			return nil, err
		}
		if req.Cursor = resp.Cursor; len(req.Cursor) == 0 {
			if from != 0 { // a fork may continue the incremental part before a full one, which may lack a start
				part.StartsSum = resp.StartsSum
			}
			return part, nil
		}
	}
}

func (j *Job) read(ctx context.Context, req *vipkvpb.ReadBackupRequest) (*vipkvpb.ReadBackupResponse, error) {
	for attempt := 1; ; attempt++ {
		resp, err := j.cfg.Admin.ReadBackup(ctx, req)
		code := status.Code(err)
		transient := code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.ResourceExhausted ||
			errors.Is(err, context.DeadlineExceeded)
		if _, noKeys := errors.AsType[*rpcerr.KeyUnavailableError](err); noKeys || !transient || attempt == readAttempts {
			return resp, err
		}
	}
}

// storeAnswer stores the keys of an answer, and then its frames. It waits as the rate requires.
func (c *tenantCopy) storeAnswer(ctx context.Context, part *archive.Part, resp *vipkvpb.ReadBackupResponse) error {
	if err := storeKeys(ctx, c.keys, part, resp); err != nil {
		return err
	}
	for _, f := range resp.Frames {
		if err := c.writer.Add(ctx, part, f); err != nil {
			return destinationError{err}
		}
		c.Progress.Bytes.Add(int64(len(f.Sealed)))
	}
	part.Rows, part.Conversations = part.Rows+resp.Rows, part.Conversations || resp.Conversations
	part.OriginalTimes, part.Annotations = part.OriginalTimes || resp.OriginalTimes, part.Annotations || resp.Annotations
	c.Progress.Rows.Add(int64(resp.Rows))
	c.fullRate.Charge(resp.RowBytes)
	return c.rate.Wait(ctx, resp.RowBytes)
}

// storeKeys stores the keys of an answer, which must open its frames.
func storeKeys(ctx context.Context, w *archive.KeysWriter, part *archive.Part, resp *vipkvpb.ReadBackupResponse) error {
	keys, err := w.Store(ctx, part, resp.Keys)
	if errors.Is(err, archive.ErrKeysRefused) {
		return err
	} else if err != nil {
		return destinationError{err}
	}
	for _, dek := range keys.Deks {
		part.OldestKey = min(cmp.Or(part.OldestKey, dek.Id), dek.Id)
	}
	for _, f := range resp.Frames {
		dek := encryption.DEKOf(f.Sealed)
		if !slices.ContainsFunc(keys.Deks, func(w *internalpb.WrappedDek) bool { return w.Id == dek }) {
			return fmt.Errorf("its data key %d was rotated during a read; the next run continues", dek)
		}
	}
	return nil
}
