package source

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ReadClusterRecords implements vipkvpb.BackupServer.
func (s *Service) ReadClusterRecords(ctx context.Context, req *vipkvpb.ReadClusterRecordsRequest) (*vipkvpb.ReadClusterRecordsResponse, error) {
	if len(req.Tenants) > tenantsMax {
		return nil, rpcerr.TooLarge("list of tenants", len(req.Tenants), tenantsMax)
	}
	if err := s.turns.Acquire(ctx, struct{}{}); err != nil {
		return nil, err
	}
	defer s.turns.Release(struct{}{})
	if len(req.Cursor) > 0 {
		if err := s.cfg.Yield(ctx); err != nil {
			return nil, err
		}
	}
	return s.cfg.ClusterRecords.Read(ctx, req)
}

// addAccess adds a tenant's credentials and token keys to its description.
func (s *Service) addAccess(ctx context.Context, d *internalpb.TenantDescription, to proto.Timestamp) (err error) {
	t := proto.TenantID(d.Record.Id)
	if !s.cfg.ClusterVersion.Open(version.Succession) {
		d.TokenKeys, err = s.cfg.Registry.TokenKeys(ctx, t)
		return err
	}
	if d.Access, err = s.cfg.Registry.Access(ctx, t); err != nil {
		return err
	}
	if d.TokenKeys, d.Access.At = d.Access.TokenKeys, uint64(to); d.Access.Omitted > 0 {
		s.cfg.Events.Emit(event.Event{Kind: event.Backup, Severity: event.Warning, Tenant: d.Record.Name},
			"the %d newest credentials of tenant %s do not fit into its backups: revoke unused ones, and give users JWTs",
			d.Access.Omitted, d.Record.Name)
	}
	return nil
}
