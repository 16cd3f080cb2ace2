// Package unseal opens the frames of backups on a node, for restores and clones that have no keyfile.
package unseal

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// wrappedKeysBytesMax bounds OpenFrameRequest.keys.
const wrappedKeysBytesMax = 256 << 10

// Opener opens frames with a node's key services.
type Opener struct {
	Keys  encryption.KeyService
	Audit act.Sink // gets each attempt to unwrap keys
}

// OpenFrame carries out Restore.OpenFrame. It unwraps the keys in each call, so that a shred ends the access.
func (o Opener) OpenFrame(ctx context.Context, req *vipkvpb.OpenFrameRequest) (*vipkvpb.OpenFrameResponse, error) {
	keys := new(internalpb.TenantKeys)
	if len(req.Keys) > wrappedKeysBytesMax || gproto.Unmarshal(req.Keys, keys) != nil || len(keys.Deks) == 0 || req.Frame == nil {
		return nil, rpcerr.Invalid("keys", "a frame and its tenant's wrapped keys are required")
	}
	dek := encryption.DEKOf(req.Frame.Sealed)
	if keys = encryption.OnlyDEK(keys, dek); len(keys.Deks) == 0 { // a retired key may need a root key that is gone
		return nil, status.Errorf(codes.DataLoss, "a frame is damaged, or its tenant's keys lack data key %d", dek)
	}
	d, err := encryption.Unlock(ctx, o.Keys, keys, encryption.Options{})
	if err != nil {
		err = unlockError(keys, err)
	}
	o.Audit.Record(act.Act{Kind: act.Key, Name: "LoadBackupKeys", Tenant: act.Domain(keys.DomainId), Outcome: status.Code(err).String()})
	if err != nil {
		return nil, err
	}
	defer d.Close()
	resp, from, to := &vipkvpb.OpenFrameResponse{}, proto.Timestamp(req.From), proto.Timestamp(req.To)
	f := req.Frame
	switch at := (frame.Position{From: from, To: to, Section: f.Section, Index: f.Index}); {
	case f.Section != frame.Description && req.Encoded:
		resp.EncodedRows, err = frame.OpenEncoded(d, at, f.Sealed)
	case f.Section != frame.Description:
		resp.Rows, err = frame.OpenRows(d, at, f.Sealed)
	default:
		var description *internalpb.TenantDescription
		if description, err = frame.OpenDescription(d, from, to, f.Sealed); err == nil {
			resp.Description, err = gproto.Marshal(description)
		}
	}
	if err != nil {
		return nil, status.Errorf(codes.DataLoss, "a frame is damaged, or not the one that the manifest says: %v", err)
	}
	return resp, nil
}

func unlockError(keys *internalpb.TenantKeys, err error) error {
	switch service := encryption.ServiceOf(keys); {
	case errors.Is(err, encryption.ErrUnreachable):
		return status.Errorf(codes.Unavailable, "the key service %s cannot be reached: %v", service, err)
	case service != encryption.KeyfileService:
		return status.Errorf(codes.FailedPrecondition, "the key service %s does not unwrap the backup's keys; "+
			"the tenant may have been shredded, or the service is not configured here: %v", service, err)
	}
	return status.Errorf(codes.FailedPrecondition, "this cluster's keyfile does not unwrap the backup's keys; "+
		"give the keyfile of the cluster that was backed up with --source-keyfile: %v", err)
}
