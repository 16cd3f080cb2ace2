package pair

import (
	"context"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file lets a rejoin keep the old copy of a tenant until the next one is complete.
//
// The old copy has PairRecord.Kept. It keeps the tenant's name, keys and credentials, and commands act on it. The next copy has
// PairRecord.Replaces. It gets only rows, and the peer sees only it. Once it is whole, one commit gives it the primary's records
// and removes the old copy (tenant.Registry.AdoptRecords). If the old copy is promoted or removed first, the next one is deleted.

// discarded is the reason of a stale copy that may be replaced even if it is ahead of its primary.
const discarded = "a rejoin with --discard has begun"

// isNamed reports whether a tenant is paired, and not a next copy.
func isNamed(p *record) bool { return isPaired(p) && p.Replaces == 0 }

func isNext(p *record) bool { return isPaired(p) && p.Replaces != 0 }

func isKept(p *record) bool { return p.GetKept() && isCopy(p) }

// named returns the copy on which commands act: the old one for a next copy, and otherwise p.
func (s *Service) named(p *record) *record {
	if old := s.cfg.Fences.Pair(proto.TenantID(p.Replaces)); p.Replaces != 0 && isKept(old) {
		return old
	}
	return p
}

// renewCopies asks the peer for new journals. It keeps those of the request's copies that can be promoted, and deletes the others.
func (r *runner) renewCopies(ctx context.Context, peer *internalpb.PeerRecord, req *internalpb.ReleaseRequest, how *vipkvpb.RejoinStandbyRequest) error {
	keeps := func(p *record) bool {
		return !how.DeleteFirst && r.cfg.ClusterVersion.Open(version.Readiness) && (p.Role == superseded || p.Step == stale && p.Whole)
	}
	return r.exchanging.do(ctx, func() error { // as in releaseCopies
		all, err := r.pairs(ctx, nil)
		if err != nil {
			return err
		}
		var ended []*record
		nexts, copies := byDomain(filter(all, isNext)), req.Pairs
		req.Pairs = nil
		for _, p := range copies {
			next := nexts[p.Domain]
			if !isCopy(r.cfg.Fences.Pair(idOf(p))) || next != nil && keeps(p) && (follows(next) || next.Step == placing) {
				continue // an earlier rejoin has ended, or goes on
			}
			if next != nil {
				p.Journal, ended = next.Journal, append(ended, next)
			}
			if req.Pairs = append(req.Pairs, p); !keeps(p) {
				ended = append(ended, p)
			}
		}
		if _, err := r.peer.Release(ctx, req); err != nil {
			return ofPeer(peer, err)
		}
		if err := r.deleteCopies(ctx, ended); err != nil {
			return err
		}
		discards := func(p *record) bool { return how.Discard && p.Step == stale && p.Reason != discarded }
		return r.change(ctx, among(req.Pairs, func(p *record) bool { return isCopy(p) && (!p.Kept || discards(p)) }), func(p *record) {
			if p.Kept = true; discards(p) {
				p.Reason = discarded
			}
		})
	})
}

// spareKept returns the planned standbys that may be created. It ends a rejoin whose primary has since been rolled back to before
// the kept copy. A later rollback ends the next copy's journal.
func (r *runner) spareKept(ctx context.Context, planned []*record) ([]*record, error) {
	var kept, better []*record
	for _, next := range planned {
		switch old := r.named(next); {
		case old == next || old.Reason == discarded:
		case old.Generation > next.Generation:
			better = append(better, old)
		default:
			kept = append(kept, old)
		}
	}
	ahead, err := r.aheadOfPrimaries(ctx, kept)
	if better = append(better, ahead...); err != nil || len(better) == 0 {
		return planned, err
	}
	err = r.change(ctx, among(better, isKept), func(p *record) {
		if p.Kept = false; p.Step == stale {
			p.Reason = follow.ErrPrimaryRolledBack.Error()
		}
	})
	if err != nil {
		return nil, err
	}
	r.announce(event.Error, better, "the rejoin has stopped, because the primary was rolled back; this cluster keeps its copy")
	spared := byDomain(better)
	return filter(planned, func(p *record) bool { return spared[p.Domain] == nil }), nil
}

// dropOrphans deletes the next copies whose old ones were promoted or removed.
func (s *Service) dropOrphans(ctx context.Context) error {
	orphans, err := s.pairs(ctx, func(p *record) bool { return isNext(p) && s.named(p) == p })
	if err != nil {
		return err
	}
	return s.cfg.Registry.ChangePairs(ctx, orphans, tenant.RemoveCopy)
}
