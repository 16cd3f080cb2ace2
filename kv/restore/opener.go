package restore

import (
	"context"
	"fmt"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/client"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// opener decrypts the frames of one tenant.
type opener interface {
	rows(ctx context.Context, p frame.Position, sealed []byte) ([]*vipkvpb.Change, error)
	description(ctx context.Context, p frame.Position, sealed []byte) (*internalpb.TenantDescription, error)
}

// localOpener has the tenant's keys in this process.
type localOpener struct{ domain *encryption.Domain }

func (o localOpener) rows(_ context.Context, p frame.Position, sealed []byte) ([]*vipkvpb.Change, error) {
	return frame.OpenRows(o.domain, p, sealed)
}

func (o localOpener) description(_ context.Context, p frame.Position, sealed []byte) (*internalpb.TenantDescription, error) {
	return frame.OpenDescription(o.domain, p.From, p.To, sealed)
}

// clusterOpener lets the cluster unwrap the keys.
type clusterOpener struct {
	admin *client.Admin
	keys  []byte // an encoded internalpb.TenantKeys
}

func (o clusterOpener) open(ctx context.Context, p frame.Position, sealed []byte) (*vipkvpb.OpenFrameResponse, error) {
	return o.admin.OpenFrame(ctx, &vipkvpb.OpenFrameRequest{Keys: o.keys, From: uint64(p.From), To: uint64(p.To),
		Frame: &vipkvpb.BackupFrame{Section: p.Section, Index: p.Index, Sealed: sealed}})
}

func (o clusterOpener) rows(ctx context.Context, p frame.Position, sealed []byte) ([]*vipkvpb.Change, error) {
	resp, err := o.open(ctx, p, sealed)
	return resp.GetRows(), err
}

func (o clusterOpener) description(ctx context.Context, p frame.Position, sealed []byte) (*internalpb.TenantDescription, error) {
	resp, err := o.open(ctx, p, sealed)
	if err != nil {
		return nil, err
	}
	d := new(internalpb.TenantDescription)
	if err := pb.Unmarshal(resp.Description, d); err != nil {
		return nil, fmt.Errorf("decode a tenant's description: %w", err)
	}
	return d, nil
}
