package pair

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file carries the shred of a tenant to a copy that was unreachable when its pairing ended.

// lacks reports whether a cluster with this record of a tenant, or with none, does not have the tenant.
func lacks(p *record) bool { return p == nil || p.Step == removed }

// deleteOrphans deletes the copies whose tenants the peer has shredded. A plain deletion is not enough: the peer may have been
// rolled back unnoticed, and an operator may delete its tenant in order to go on with this copy. before has this cluster's
// records from before the sighting (I2).
func (r *runner) deleteOrphans(ctx context.Context, before []*record, seen *sighting) error {
	orphans := filter(before, func(p *record) bool { return isCopy(p) && lacks(seen.pairOf(p)) })
	shredded, err := r.deletedByPeer(ctx, orphans)
	orphans = filter(orphans, func(p *record) bool { return shredded[p.Domain] })
	if len(orphans) == 0 {
		return err
	}
	if err := r.deleteCopies(ctx, orphans); err != nil {
		return err
	}
	r.audit("DeleteStandby", orphans)
	return nil
}

// deletedByPeer returns DeletedTenants.shredded for some tenants.
func (r *runner) deletedByPeer(ctx context.Context, pairs []*record) (map[uint64]bool, error) {
	if len(pairs) == 0 || !r.cfg.ClusterVersion.Open(version.Readiness) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	resp, err := r.peer.Deleted(ctx, &internalpb.PairList{Pairs: pairs})
	if status.Code(err) == codes.Unimplemented { // the peer was rolled back to before its upgrade; the next exchange asks again
		return nil, nil
	}
	return resp.GetShredded(), err
}

func (l linkServer) Deleted(ctx context.Context, req *internalpb.PairList) (*internalpb.DeletedTenants, error) {
	shredded, err := l.s.deletedHere(ctx, req.Pairs)
	return &internalpb.DeletedTenants{Shredded: shredded}, err
}

// deletedHere is deletedByPeer for this cluster.
func (s *Service) deletedHere(ctx context.Context, pairs []*record) (map[uint64]bool, error) {
	all, err := s.cfg.Registry.DeletedKeys(ctx)
	asked, shredded := byDomain(pairs), map[uint64]bool{}
	for _, d := range all {
		if p := asked[d.Keys.GetDomainId()]; p != nil && d.WasPaired && !predates(d, p) {
			shredded[p.Domain] = shredded[p.Domain] || d.Shredded
		}
	}
	return shredded, err
}

// predates reports whether a deletion came before a copy's last change of sides. It was then that of a former primary's own copy.
func predates(d *internalpb.DeletedKeysRecord, p *record) bool {
	if d.Generation == 0 || p.Generation == 0 {
		return d.DeletedMs < proto.Timestamp(p.At).Physical()
	}
	return d.Generation < p.Generation
}
