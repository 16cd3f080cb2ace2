package restore

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/backup/archive"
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

// localOpener has the tenant's keys in this process. After changes of the root key, no one keyfile may unwrap all of
// them. The cluster then opens the frames of the others, if it can.
type localOpener struct {
	keys    *archive.Unlocked
	cluster clusterOpener
}

func (o localOpener) rows(ctx context.Context, p frame.Position, sealed []byte) ([]*vipkvpb.Change, error) {
	d, locked := o.keys.For(sealed)
	if locked == nil {
		return frame.OpenRows(d, p, sealed)
	}
	rows, err := o.cluster.rows(ctx, p, sealed)
	return rows, preferLocked(locked, err)
}

func (o localOpener) description(ctx context.Context, p frame.Position, sealed []byte) (*internalpb.TenantDescription, error) {
	d, locked := o.keys.For(sealed)
	if locked == nil {
		return frame.OpenDescription(d, p.From, p.To, sealed)
	}
	description, err := o.cluster.description(ctx, p, sealed)
	return description, preferLocked(locked, err)
}

// preferLocked returns the cluster's error, unless that only says that the cluster lacks the key too.
func preferLocked(locked, ofCluster error) error {
	if status.Code(ofCluster) == codes.FailedPrecondition {
		return locked
	}
	return ofCluster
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
