package clusterrecords

import (
	"bytes"
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Load carries out Restore.LoadClusterRecords.
func (s *Service) Load(ctx context.Context, req *vipkvpb.LoadClusterRecordsRequest) (*vipkvpb.LoadClusterRecordsResponse, error) {
	if err := s.ClusterVersion.Require(version.Succession, "a restore with credentials"); err != nil {
		return nil, err
	}
	records, err := s.open(ctx, req.Sealed)
	if err != nil {
		return nil, err
	}
	if records.ClusterId != req.ClusterId || records.At < req.NotBefore {
		return nil, status.Error(codes.DataLoss, "the cluster's records in the backup are from another cluster or an earlier backup")
	}
	resp := &vipkvpb.LoadClusterRecordsResponse{UsageRecords: uint32(len(records.Usage))}
	if req.CheckOnly || records.ClusterId == s.ClusterID { // the cluster's own records are newer
		return resp, nil
	}
	now, err := s.now(ctx)
	if err != nil {
		return nil, err
	}
	if records.Authority != nil {
		return resp, s.adopt(ctx, records, now, resp)
	}
	if err := usage.Merge(ctx, s.Usage, records.Usage, now.Physical()); err != nil {
		return nil, err
	}
	if err := s.Reports.Load(ctx, records.Reports); err != nil {
		return nil, err
	}
	return resp, s.KV.Commit(ctx, nil, []tenant.Mutation{{Key: usageKey, Value: []byte{1}}})
}

// adopt takes what is new since the last records from that cluster. So a repeated restore undoes neither a revocation
// nor a change of the authority. Each step can be repeated, and the last one notes that all are done.
func (s *Service) adopt(ctx context.Context, records *internalpb.ClusterRecords, now proto.Timestamp, resp *vipkvpb.LoadClusterRecordsResponse) error {
	key, last := adoptedPrefix+records.ClusterId, new(internalpb.ClusterRecords)
	value, noted, _, err := s.KV.Get(ctx, key)
	if err == nil {
		err = gproto.Unmarshal(value, last)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", key, err)
	}
	resp.Operators = uint32(len(records.Operators.GetCredentials()))
	resp.ReadyInMs = max(0, s.AdoptionTime.Milliseconds()-max(0, now.Physical()-proto.Timestamp(noted).Physical()))
	if n := records.Operators.GetOmitted(); n > 0 {
		resp.Warnings = append(resp.Warnings, fmt.Sprintf("the %d newest credentials of operators did not fit into the backup", n))
	}
	if records.At <= last.At {
		return nil
	}
	if !bytes.Equal(records.Authority.Certificate, last.Authority.GetCertificate()) {
		ended, err := s.Adopt(ctx, records.Authority)
		if err != nil {
			return err
		}
		for _, fingerprint := range ended {
			resp.Warnings = append(resp.Warnings, "the old authority "+fingerprint+" has ended, because clients accept no longer chain")
		}
		resp.ReadyInMs = s.AdoptionTime.Milliseconds()
	}
	if err := s.Registry.SkipIDs(ctx, records.NextTenant); err != nil {
		return err
	}
	if err := s.adoptOperators(ctx, records.Operators, last.Operators, resp); err != nil {
		return err
	}
	if value, err = gproto.Marshal(withoutSecrets(records)); err != nil {
		return err
	}
	s.Events.Emit(event.Event{Kind: event.Cluster, Severity: event.Warning},
		"a restore has adopted the clients' certificate authority and %d operators' credentials of cluster %s", resp.Operators, records.ClusterId)
	return s.KV.Commit(ctx, nil, []tenant.Mutation{{Key: key, Value: value}})
}

// adoptOperators adds the credentials that last did not have. It only names those that have been revoked since, because
// one of them may be this cluster's last admin credential.
func (s *Service) adoptOperators(ctx context.Context, next, last *internalpb.Access, resp *vipkvpb.LoadClusterRecordsResponse) error {
	onlyInLast := map[string]bool{}
	for _, c := range last.GetCredentials() {
		onlyInLast[c.KeyId] = true
	}
	var added []*internalpb.HashedCredential
	for _, c := range next.GetCredentials() {
		if !onlyInLast[c.KeyId] {
			added = append(added, c)
		}
		delete(onlyInLast, c.KeyId)
	}
	present, err := s.Registry.Credentials(ctx, proto.SystemTenant)
	if err != nil {
		return err
	}
	for _, c := range present {
		if onlyInLast[c.KeyID] {
			resp.Warnings = append(resp.Warnings, fmt.Sprintf("an earlier restore has brought an operator's credential that the "+
				"backup no longer has: run vipkv cluster credential revoke %s", c.KeyID))
		}
	}
	return s.Registry.AdoptOperators(ctx, added)
}

// withoutSecrets returns what adopt needs to know of the last records.
func withoutSecrets(records *internalpb.ClusterRecords) *internalpb.ClusterRecords {
	ids := new(internalpb.Access)
	for _, c := range records.Operators.GetCredentials() {
		ids.Credentials = append(ids.Credentials, &internalpb.HashedCredential{KeyId: c.KeyId})
	}
	return &internalpb.ClusterRecords{At: records.At, Operators: ids,
		Authority: &internalpb.ClientAuthorityRecord{Certificate: records.Authority.Certificate}}
}
