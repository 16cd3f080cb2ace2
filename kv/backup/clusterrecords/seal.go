package clusterrecords

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// meta is that of no frame and no stored value. So OpenFrame cannot open the records, and nothing that a tenant's keys
// have sealed passes for them.
func meta() encryption.Meta { return encryption.Meta{Key: []byte("Cluster records")} }

// seal returns an encoded SealedRecords.
func (s *Service) seal(ctx context.Context, rootKey string, records *internalpb.ClusterRecords) ([]byte, error) {
	wrapped, err := encryption.NewTenantKeys(ctx, s.Keyfile, rootKey, keys.InternalTenant, time.UnixMilli(proto.Timestamp(records.At).Physical()))
	if err != nil {
		return nil, err
	}
	d, err := encryption.Unlock(ctx, s.Keyfile, wrapped, encryption.Options{Codec: s.Codec})
	if err != nil {
		return nil, err
	}
	defer d.Close()
	plain, err := gproto.Marshal(records)
	if err != nil {
		return nil, err
	}
	defer clear(plain)
	envelope, err := d.Seal(nil, meta(), plain)
	if err != nil {
		return nil, err
	}
	return gproto.Marshal(&internalpb.SealedRecords{Keys: wrapped, Envelope: envelope})
}

// open is the inverse of seal. It uses no external key service, whose owner could forge records.
func (s *Service) open(ctx context.Context, encoded []byte) (*internalpb.ClusterRecords, error) {
	sealed, records := new(internalpb.SealedRecords), new(internalpb.ClusterRecords)
	if gproto.Unmarshal(encoded, sealed) != nil || len(sealed.Keys.GetDeks()) != 1 || len(sealed.Keys.GetKeks()) != 1 {
		return nil, rpcerr.Invalid("sealed", "is not a result of ReadClusterRecords")
	}
	d, err := encryption.Unlock(ctx, s.Keyfile, sealed.Keys, encryption.Options{Codec: s.Codec})
	if err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "this cluster's keyfile lacks the backup's root key %.12q; to keep "+
			"credentials, the nodes must run with the keyfile that the other cluster had at its last backup", sealed.Keys.Keks[0].RootVersion)
	}
	defer d.Close()
	plain, err := d.Open(nil, meta(), sealed.Envelope)
	defer clear(plain)
	if err == nil {
		err = gproto.Unmarshal(plain, records)
	}
	if err != nil {
		return nil, status.Errorf(codes.DataLoss, "the cluster's records in the backup are damaged: %v", err)
	}
	return records, nil
}
