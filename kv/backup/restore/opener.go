package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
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
	cluster archiveOpener // without admin, it is not asked
}

func (o localOpener) rows(ctx context.Context, p frame.Position, sealed []byte) (rows []*vipkvpb.Change, err error) {
	local := o.keys.Open(sealed, func(d *encryption.Domain) error {
		rows, err = frame.OpenRows(d, p, sealed)
		return err
	})
	if !errors.Is(local, archive.ErrLocked) || o.cluster.admin == nil {
		return rows, local
	}
	rows, err = o.cluster.rows(ctx, p, sealed)
	return rows, preferLocked(local, err)
}

func (o localOpener) description(ctx context.Context, p frame.Position, sealed []byte) (t *internalpb.TenantDescription, err error) {
	local := o.keys.Open(sealed, func(d *encryption.Domain) error {
		t, err = frame.OpenDescription(d, p.From, p.To, sealed)
		return err
	})
	if !errors.Is(local, archive.ErrLocked) || o.cluster.admin == nil {
		return t, local
	}
	t, err = o.cluster.description(ctx, p, sealed)
	return t, preferLocked(local, err)
}

// lockedOpener leaves all frames to the cluster, because this process can unwrap none of the tenant's keys. That is so
// with an old keyfile, if the tenant was made after the root key had changed.
type lockedOpener struct {
	locked  error
	cluster archiveOpener
}

func (o lockedOpener) rows(ctx context.Context, p frame.Position, sealed []byte) ([]*vipkvpb.Change, error) {
	rows, err := o.cluster.rows(ctx, p, sealed)
	return rows, preferLocked(o.locked, err)
}

func (o lockedOpener) description(ctx context.Context, p frame.Position, sealed []byte) (*internalpb.TenantDescription, error) {
	d, err := o.cluster.description(ctx, p, sealed)
	return d, preferLocked(o.locked, err)
}

// preferLocked returns the cluster's error, unless that only says that the cluster lacks the key too.
func preferLocked(locked, ofCluster error) error {
	if status.Code(ofCluster) == codes.FailedPrecondition {
		return locked
	}
	return ofCluster
}

// archiveOpener lets the cluster unwrap the keys of an archive, which may have a data key in several wrappings.
type archiveOpener struct {
	admin *client.Admin
	keys  *archive.Keys
}

// withEachWrapping calls open until the cluster can use a wrapping of the frame's key. Otherwise it returns the first error.
func withEachWrapping[T any](o archiveOpener, sealed []byte, open func(clusterOpener) (T, error)) (none T, first error) {
	wrappings, first := o.keys.For(sealed)
	for _, wrapping := range wrappings {
		keys, err := pb.Marshal(wrapping)
		if err != nil {
			return none, err
		}
		content, err := open(clusterOpener{o.admin, keys})
		if code := status.Code(err); code != codes.FailedPrecondition && code != codes.DataLoss {
			return content, err
		}
		first = cmp.Or(first, err)
	}
	return none, first
}

func (o archiveOpener) rows(ctx context.Context, p frame.Position, sealed []byte) ([]*vipkvpb.Change, error) {
	return withEachWrapping(o, sealed, func(c clusterOpener) ([]*vipkvpb.Change, error) { return c.rows(ctx, p, sealed) })
}

func (o archiveOpener) description(ctx context.Context, p frame.Position, sealed []byte) (*internalpb.TenantDescription, error) {
	return withEachWrapping(o, sealed, func(c clusterOpener) (*internalpb.TenantDescription, error) { return c.description(ctx, p, sealed) })
}

// clusterOpener lets the cluster unwrap the keys.
type clusterOpener struct {
	admin *client.Admin
	keys  []byte // an encoded internalpb.TenantKeys
}

func (o clusterOpener) open(ctx context.Context, p frame.Position, sealed []byte) (*vipkvpb.OpenFrameResponse, error) {
	return o.admin.OpenFrame(ctx, &vipkvpb.OpenFrameRequest{Keys: o.keys, From: uint64(p.From), To: uint64(p.To), Encoded: true,
		Frame: &vipkvpb.BackupFrame{Section: p.Section, Index: p.Index, Sealed: sealed}})
}

func (o clusterOpener) rows(ctx context.Context, p frame.Position, sealed []byte) ([]*vipkvpb.Change, error) {
	resp, err := o.open(ctx, p, sealed)
	if len(resp.GetEncodedRows()) > 0 {
		return frame.DecodeRows(p, resp.EncodedRows)
	}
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
