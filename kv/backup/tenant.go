package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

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

// copyTenant stores a tenant's frames and keys. It continues the tenant's chain if it can. It does so also before it
// begins a new chain, so that no moment lies between the two. A new chain also begins after a rotation, so that the
// newest moments need no key that the cluster has retired.
func (r *run) copyTenant(ctx context.Context, t *vipkvpb.BackupTenant, tip archive.Tip) (parts []*archive.Part, err error) {
	switch {
	case t.Region != "" && t.Region != r.cfg.Region:
		return nil, fmt.Errorf("its placement requires the region %s; if the destination lies there, give --region %[1]s", t.Region)
	case tip.Forgotten:
		return nil, fmt.Errorf("it was forgotten here; to store its keys again, delete the object forgotten/%016x", t.Domain)
	}
	if tip.Part != nil && tip.Part.To < r.result.To {
		part, err := r.copyPart(ctx, t, tip.Part)
		if err == nil {
			parts = append(parts, part)
		} else if _, gone := errors.AsType[*rpcerr.BelowSafePointError](err); !gone { // I3
			return nil, err
		}
	}
	if len(parts) > 0 && !r.full && tip.Incrementals < r.cfg.FullAfter && parts[0].OldestKey <= max(tip.Part.OldestKey, 1) {
		return parts, nil
	}
	part, err := r.copyPart(ctx, t, nil)
	return append(parts, part), err
}

// copyPart stores the versions since the previous part, or the state if that is nil.
func (r *run) copyPart(ctx context.Context, t *vipkvpb.BackupTenant, previous *archive.Part) (*archive.Part, error) {
	part := &archive.Part{Name: t.Name, ID: t.Id, Domain: t.Domain, Since: proto.Timestamp(t.HistoryFrom)}
	if previous != nil {
		part.From, part.KeysSum = previous.To, previous.KeysSum
	}
	req := &vipkvpb.ReadBackupRequest{Tenant: t.Id, From: uint64(part.From), To: uint64(r.result.To)}
	for {
		resp, err := r.read(ctx, req)
		if err != nil {
			return nil, err
		}
		if err := r.storeAnswer(ctx, part, resp); err != nil {
			return nil, err
		}
		part.Rows += resp.Rows
		r.Progress.Rows.Add(int64(resp.Rows))
		if err := r.rate.Wait(ctx, uint64(resp.RowBytes)); err != nil {
			return nil, err
		}
		if req.Cursor = resp.Cursor; len(req.Cursor) == 0 {
			return part, nil
		}
	}
}

func (r *run) read(ctx context.Context, req *vipkvpb.ReadBackupRequest) (*vipkvpb.ReadBackupResponse, error) {
	for attempt := 1; ; attempt++ {
		resp, err := r.cfg.Admin.ReadBackup(ctx, req)
		code := status.Code(err)
		transient := code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.ResourceExhausted ||
			errors.Is(err, context.DeadlineExceeded)
		if _, noKeys := errors.AsType[*rpcerr.KeyUnavailableError](err); noKeys || !transient || attempt == readAttempts {
			return resp, err
		}
	}
}

// storeAnswer stores the keys of an answer if they have changed, and then its frames.
func (r *run) storeAnswer(ctx context.Context, part *archive.Part, resp *vipkvpb.ReadBackupResponse) error {
	keys := new(internalpb.TenantKeys)
	if err := gproto.Unmarshal(resp.Keys, keys); err != nil || keys.DomainId != part.Domain {
		return errors.New("the cluster has not sent the tenant's keys")
	}
	for _, dek := range keys.Deks {
		part.OldestKey = min(cmp.Or(part.OldestKey, dek.Id), dek.Id)
	}
	if sum := sha256.Sum256(resp.Keys); !bytes.Equal(sum[:], part.KeysSum) {
		if err := r.writer.StoreKeys(ctx, keys); errors.Is(err, archive.ErrDamaged) || errors.Is(err, archive.ErrKeysRefused) {
			return err
		} else if err != nil {
			return destinationError{err}
		}
		part.KeysSum = sum[:]
	}
	for _, f := range resp.Frames {
		dek := encryption.DEKOf(f.Sealed)
		if !slices.ContainsFunc(keys.Deks, func(w *internalpb.WrappedDek) bool { return w.Id == dek }) {
			return fmt.Errorf("its data key %d was rotated during a read; the next run continues", dek)
		}
		if err := r.writer.Add(ctx, part, f); err != nil {
			return destinationError{err}
		}
		r.Progress.Bytes.Add(int64(len(f.Sealed)))
	}
	return nil
}
