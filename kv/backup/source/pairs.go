package source

import (
	"context"
	"encoding/hex"
	"slices"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// addPairs marks the listed tenants that are or were paired. To the last page it adds those that have moved to the peer,
// because a run that neither has nor omits a tenant says that it was deleted.
func (s *Service) addPairs(ctx context.Context, req *vipkvpb.ListBackupTenantsRequest, resp *vipkvpb.ListBackupTenantsResponse) error {
	if !s.cfg.ClusterVersion.Open(version.Standby) {
		return nil
	}
	pairs, err := s.cfg.Registry.Pairs(ctx)
	newest := map[uint64]*internalpb.PairRecord{}
	for _, p := range pairs {
		if p.Replaces == 0 { // otherwise it is an unfinished copy, and an older record has the tenant
			newest[p.Domain] = p
		}
	}
	for _, t := range resp.Tenants {
		p := newest[t.Domain]
		if t.Elsewhere = tenant.Elsewhere(p.GetRole()); p.GetClusterId() == s.cfg.ClusterID {
			t.PrimarySince, t.PeerClusterId, t.BranchedAt = p.GetSince(), p.GetPeerId(), p.GetPromotedAt()
			t.Branch, t.FormerBranch = hex.EncodeToString(p.GetOrigin()), hex.EncodeToString(p.GetFormerOrigin())
		}
		delete(newest, t.Domain)
	}
	if !req.WithMoved || resp.NextAfterId != 0 {
		return err
	}
	for _, p := range pairs {
		unlisted := p.Step == internalpb.PairRecord_REMOVED || p.Step == internalpb.PairRecord_PLACING
		if unlisted && newest[p.Domain] == p && (len(req.Names) == 0 || slices.Contains(req.Names, p.Name)) {
			resp.Tenants = append(resp.Tenants, &vipkvpb.BackupTenant{Id: p.Tenant, Name: p.Name, Domain: p.Domain, Elsewhere: true})
		}
	}
	return err
}
