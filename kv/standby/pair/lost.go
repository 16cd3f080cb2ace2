package pair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file looks after the clones with a former primary's lost writes.

// lostNotice begins the problem of a tenant that has such a clone.
const lostNotice = "erasures do not reach its clone"

// lostClone is such a clone, with the record of the copy from which it was made.
type lostClone struct {
	*internalpb.TenantRecord
	loser *record // without a generation if that copy may have served again
}

// followsShred reports whether rejoin has made the clone. One that an operator has named may serve applications.
func (c lostClone) followsShred() bool {
	return c.Origin.LostAfter != 0 || c.Name == c.loser.Name+"-lost"
}

// lostClones returns this cluster's clones, except those that have since replaced a tenant or got a standby.
func (s *Service) lostClones(ctx context.Context) (clones []lostClone, _ error) {
	if err := s.cfg.Fences.Learn(ctx); err != nil {
		return nil, err
	}
	tenants, err := s.cfg.Registry.List(ctx)
	for _, t := range tenants {
		o := t.Origin
		p := s.cfg.Fences.Pair(proto.TenantID(o.GetTenantId()))
		switch {
		case !tenant.Pairable(t) || len(t.Successions) > 0 || t.Generation != 0:
		case (p.GetStep() == removed && p.Reason == tenant.WasSuperseded || p.GetRole() == superseded && (p.Kept || o.LostAfter != 0)) &&
			o.ClusterId == p.ClusterId && o.At >= p.Since:
			clones = append(clones, lostClone{t, p})
		case o.GetLostAfter() != 0 && len(o.DomainIds) > 0:
			clones = append(clones, lostClone{t, &record{Name: o.Tenant, Domain: o.DomainIds[0], At: o.LostAfter}})
		}
	}
	return clones, err
}

// tendLost repeats erasures in promoted tenants, idle copies and the clones, shreds the clones of shredded tenants, and updates r.lost.
func (r *runner) tendLost(ctx context.Context) error {
	clones, err := r.lostClones(ctx)
	if err != nil {
		return err
	}
	positions, err := r.follower.Status(ctx)
	if err != nil {
		return err
	}
	failed, problems := map[uint32]error{}, map[uint64]string{}
	closed := r.cfg.ClusterVersion.Require(version.Readiness, "that")
	if closed == nil {
		branches, searches := r.branches(clones, positions)
		err = errors.Join(r.shredClones(ctx, clones), r.finishShreds(ctx), r.dropSearches(ctx, searches))
		failed = r.carryAll(ctx, branches)
	}
	for _, c := range clones {
		if reason := cmp.Or(closed, failed[c.Id]); reason != nil {
			problems[c.loser.Domain] = fmt.Sprintf("%s (%s)", c.Name, textOf(reason))
		}
	}
	r.lost.Store(&problems)
	r.unerased.Store(&failed)
	return cmp.Or(err, cmp.Or(slices.Collect(maps.Values(failed))...))
}

// branches returns, by tenant, the branches whose other copies can be read now. searches has the keys of all branches.
func (r *runner) branches(clones []lostClone, positions map[proto.TenantID]follow.Status) (due map[uint32]branch, searches map[string]bool) {
	due, searches = map[uint32]branch{}, map[string]bool{}
	seen, pairs := r.seen.Load(), r.cfg.Fences.Pairs()
	for t, position := range positions { // also just before a copy is idle, and during its promotion
		searches[branch{tenant: uint32(t), from: uint64(position.Received)}.key()] = true
	}
	for _, p := range filter(pairs, wasPromoted) {
		b, ok := promotedBranch(p, seen.pairOf(p))
		if searches[b.key()] = true; ok && seen.connected() {
			due[b.tenant] = b
		}
	}
	serves := func(p *record) bool { return claims(p) && !isMoving(p) }
	for _, p := range filter(pairs, isIdle) {
		b, ok := idleBranch(p, positions[idOf(p)])
		if searches[b.key()] = true; ok && seen.connected() && serves(seen.pairOf(p)) {
			due[b.tenant] = b
		}
	}
	served := byDomain(filter(pairs, serves))
	for _, c := range clones {
		b := branch{tenant: c.Id, name: c.Name, domain: c.loser.Domain, local: served[c.loser.Domain], from: c.loser.At,
			lostUntil: cmp.Or(c.loser.Since, c.Origin.At),
			shared:    tenant.SharedUntil(c.Origin, r.cfg.Fences.Pair(proto.TenantID(c.Origin.TenantId)))}
		if searches[b.key()] = true; b.local != nil || seen.connected() && serves(seen.pairOf(c.loser)) {
			due[b.tenant] = b
		}
	}
	return due, searches
}

// shredClones orders the shred of the clones whose tenants neither cluster has any more, if one of them has shredded it.
func (r *runner) shredClones(ctx context.Context, clones []lostClone) error {
	var gone []*record
	seen, own := r.seen.Load(), byDomain(r.cfg.Fences.Pairs())
	for _, c := range clones {
		if c.followsShred() && lacks(own[c.loser.Domain]) && (!seen.connected() || !claims(seen.pairOf(c.loser))) {
			gone = append(gone, c.loser)
		}
	}
	if len(gone) == 0 {
		return nil
	}
	var there map[uint64]bool
	here, err := r.deletedHere(ctx, gone)
	if err == nil && seen.connected() {
		there, err = r.deletedByPeer(ctx, gone)
	}
	for _, c := range clones {
		if !c.followsShred() || !here[c.loser.Domain] && !there[c.loser.Domain] {
			continue
		}
		r.announce(event.Warning, []*record{{Name: c.Name}}, fmt.Sprintf("it is being shredded, because %s was; "+
			"`vipkv tenant shred %s --id %d` writes the report", c.loser.Name, c.Name, c.Id))
		err = errors.Join(err, r.orderShred(ctx, &vipkvpb.ShredTenantRequest{Tenant: c.Name, TenantId: c.Id}))
	}
	return err
}

// lostProblem says why erasures do not reach a tenant's clone in this cluster, or returns "". It leaves room for the problem of
// a standby that lags.
func (r *runner) lostProblem(site string, p *record, progress *state) string {
	problems := r.lost.Load()
	if problems == nil || (*problems)[p.Domain] == "" || progress.LagMs > lagMax.Milliseconds() {
		return ""
	}
	return fmt.Sprintf(lostNotice+" %s on %s; mend that, or shred the clone", (*problems)[p.Domain], site)
}

// checkNoLost fails if the removal of copies would leave a clone behind that no shred of its tenant reaches.
func (s *Service) checkNoLost(ctx context.Context, copies []*record) error {
	clones, err := s.lostClones(ctx)
	removing := byDomain(copies)
	for _, c := range clones {
		if p := removing[c.loser.Domain]; p != nil && (!c.followsShred() || !s.cfg.ClusterVersion.Open(version.Readiness)) {
			return refuse("the clone %s would keep the data of tenant %q in this cluster, where no shred reaches it; "+
				"export what you need, run `vipkv tenant shred %[1]s`, and repeat the command", c.Name, p.Name)
		}
	}
	return err
}
