package member

import (
	"crypto/rand"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Bootstrap writes the first two ranges of a new cluster, with the driver's first records and the certificate
// authority. system encrypts the records, and self describes the first node. Bootstrap returns the ids of that node,
// and the authority.
//
// The caller writes the store's identity afterwards, as the last step, with self.NewestVersion as its format.
// After a crash before that step the store has no identity, and the caller calls Bootstrap again.
func Bootstrap(
	e engine.Engine, system *encryption.Domain, self *internalpb.NodeInfo,
) (authority.Member, *authority.Authority, error) {
	first := authority.Member{Node: 1, Store: 1, CertificateNumber: 1}
	if err := ClearRanges(e); err != nil { // an interrupted attempt may have left ranges
		return first, nil, err
	}
	_, _ = rand.Read(first.Cluster[:]) // never fails
	records, err := placement.BootstrapRecords(self)
	if err != nil {
		return first, nil, err
	}
	signer, record, err := newAuthority()
	if err != nil {
		return first, nil, err
	}
	commit := &vipkvpb.CommitRequest{}
	for _, kv := range append(records, record) {
		commit.Mutations = append(commit.Mutations, &vipkvpb.Mutation{Key: kv.Key, Value: kv.Value})
	}
	own := internalpb.OwnRetention_OWN_RETENTION_POSSIBLE
	if version.Of(self.GetNewestVersion()) >= version.Expiry {
		own = internalpb.OwnRetention_OWN_RETENTION_NONE
	}
	var b storage.Batch
	for _, d := range placement.BootstrapDescriptors(1) {
		size := uint64(0)
		if proto.RangeID(d.RangeId) == proto.SystemRange {
			res, err := EvaluateOffline(e, system, d, commit)
			if err != nil {
				return first, nil, fmt.Errorf("make the first records: %w", err)
			}
			b.Append(res.Batch)
			size = uint64(res.DeltaBytes)
		}
		if err := replica.Bootstrap(&b, d, size, own); err != nil {
			return first, nil, err
		}
	}
	if err := e.Commit(&b, true); err != nil {
		return first, nil, fmt.Errorf("write the first ranges: %w", err)
	}
	return first, signer, writeStoreRecord(e, versionRecord, placement.FirstVersionRecord(self))
}

// ClearRanges removes all ranges from a store. The store's own records, such as the address book, remain.
func ClearRanges(e engine.Engine) error {
	var b storage.Batch
	b.DeleteRange(keys.AllLocal())
	b.DeleteRange(keys.DataSpan(nil, nil))
	if err := e.Commit(&b, true); err != nil {
		return fmt.Errorf("clear the store: %w", err)
	}
	return nil
}

// EvaluateOffline evaluates a request against the system range, described by d, while no node runs on the store. It
// does not change the store; any writes are returned as a batch in the result. The request's timestamp is always
// placement.BootstrapTime.
func EvaluateOffline(
	r storage.Reader, system *encryption.Domain, d *internalpb.Descriptor, request gproto.Message,
) (*mvcc.Result, error) {
	cmd, err := mvcc.Parse(mvcc.Request{Message: request})
	if err != nil {
		return nil, err
	}
	return mvcc.Evaluate(&mvcc.Env{Reader: r, Sealer: system, Tenant: proto.SystemTenant,
		Start: d.Start, End: d.End, Now: placement.BootstrapTime, Draw: fillRandom}, cmd)
}
