// Package clusterrecords passes the records that belong to no tenant from one cluster to another with the same keyfile:
// the clients' certificate authority, the operators' credentials, the usage, and the days of the service reports. It runs in the nodes.
//
// The records leave a node only under the active root key, and no call decrypts them for its caller. So neither a backup
// job nor an administrator obtains the authority's key. A tenant's credentials are not among them: they are in its
// description, under its own keys, so that a shred destroys them too.
//
// How to test it: go test ./chaos/suite/backups/virtual -run KeptCredentials.
package clusterrecords

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Keys of the system range.
const (
	// adoptedPrefix and a cluster's id name the newest ClusterRecords that were loaded from it, without their secrets.
	adoptedPrefix = "adopted/cluster/"
	// usageKey is written after each load of usage, which changes past days.
	usageKey = "adopted/usage"
)

// Service reads and loads the records. All fields are required. It is safe for concurrent use.
type Service struct {
	KV       tenant.SystemKV
	Registry *tenant.Registry
	Usage    usage.Store
	Reports  Reports
	Keyfile  encryption.KeyService
	Codec    *encryption.Codec
	// Authority returns the clients' certificate authority.
	Authority func(context.Context) (*internalpb.ClientAuthorityRecord, error)
	// Adopt makes another authority the clients'. It returns the fingerprints of former ones that it had to end.
	Adopt func(context.Context, *internalpb.ClientAuthorityRecord) (ended []string, err error)
	// AdoptionTime is how long the nodes need to follow Adopt.
	AdoptionTime time.Duration
	// Now returns a fresh timestamp.
	Now            func(context.Context) (proto.Timestamp, error)
	ClusterID      string
	ClusterVersion version.Source
	Events         event.Sink
}

// Read carries out Backup.ReadClusterRecords.
func (s *Service) Read(ctx context.Context, req *vipkvpb.ReadClusterRecordsRequest) (*vipkvpb.ReadClusterRecordsResponse, error) {
	now, err := s.now(ctx)
	if err != nil {
		return nil, err
	}
	root, err := s.Registry.RootKey(ctx)
	if err != nil {
		return nil, err
	}
	records, resp := &internalpb.ClusterRecords{ClusterId: s.ClusterID, At: uint64(now)}, &vipkvpb.ReadClusterRecordsResponse{}
	if req.UsageDay != 0 {
		page, err := s.readDay(ctx, req, records)
		if resp.Cursor, resp.NextDay = page.Cursor, page.NextDay; err != nil || len(page.Items) == 0 {
			return resp, err
		}
		if s.ClusterVersion.Open(version.Corrections) { // a job then stores the pages where older programs do not look
			resp.Generation = page.Version
		}
	} else if resp.Generation, err = s.generation(ctx, root); err != nil {
		return nil, err
	} else if err := s.addAccess(ctx, records); err != nil {
		return nil, err
	}
	resp.Sealed, err = s.seal(ctx, root.Id, records)
	return resp, err
}

func (s *Service) now(ctx context.Context) (proto.Timestamp, error) {
	now, err := s.Now(ctx)
	if err != nil {
		return 0, status.Errorf(codes.Unavailable, "take a timestamp: %v", err)
	}
	return now, nil
}

func (s *Service) generation(ctx context.Context, root *internalpb.RootKeyRecord) (uint64, error) {
	_, loaded, _, err := s.KV.Get(ctx, usageKey)
	state := fmt.Appendf(nil, "%s %s %d", s.ClusterID, root.Fingerprint, loaded)
	if err == nil && s.ClusterVersion.Open(version.Outcomes) { // the days that were stored before the gate have no reports
		var late uint64
		late, err = s.Reports.Generation(ctx)
		state = fmt.Appendf(state, " %d", late)
	}
	sum := sha256.Sum256(state)
	return binary.BigEndian.Uint64(sum[:]), err
}

func (s *Service) addAccess(ctx context.Context, records *internalpb.ClusterRecords) (err error) {
	if records.Authority, err = s.Authority(ctx); err != nil {
		return err
	}
	if records.Operators, err = s.Registry.Access(ctx, proto.SystemTenant); err != nil {
		return err
	}
	records.NextTenant, err = s.Registry.NextID(ctx)
	return err
}
